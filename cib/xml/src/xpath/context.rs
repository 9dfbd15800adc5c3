//! Whether the selection of an element depends on its siblings, its children or the rest of the document.

use super::parse::{Axis, Expr, Function, Op, Step};

/// May be `false` for an unusual expression that does ignore them.
pub(super) fn ignores_other_elements(selection: &Expr) -> bool {
    match selection {
        Expr::Binary(Op::Union, left, right) => {
            ignores_other_elements(left) && ignores_other_elements(right)
        }
        Expr::Path { steps, .. } => steps.iter().all(descends_by_own_properties),
        _ => false,
    }
}

fn descends_by_own_properties(step: &Step) -> bool {
    let descends = matches!(
        step.axis,
        Axis::Attribute | Axis::Child | Axis::Descendant | Axis::DescendantOrSelf | Axis::SelfNode
    );
    let is_own_condition = |predicate| is_condition(predicate) && reads_only_its_element(predicate);
    descends && step.predicates.iter().all(is_own_condition)
}

/// A predicate whose value is a number selects by position.
fn is_condition(predicate: &Expr) -> bool {
    match predicate {
        Expr::Binary(op, ..) => !matches!(op, Op::Add | Op::Sub | Op::Mul | Op::Div | Op::Mod),
        Expr::Call(function, _) => matches!(
            function,
            Function::Boolean | Function::Contains | Function::Not | Function::StartsWith
        ),
        Expr::Path { .. } => true,
        Expr::Negate(_) | Expr::Number(_) | Expr::Text(_) | Expr::Filter { .. } => false,
    }
}

fn reads_only_its_element(expression: &Expr) -> bool {
    match expression {
        Expr::Number(_) | Expr::Text(_) => true,
        Expr::Negate(operand) => reads_only_its_element(operand),
        Expr::Binary(_, left, right) => {
            reads_only_its_element(left) && reads_only_its_element(right)
        }
        Expr::Call(Function::Last | Function::Position | Function::Id, _) => false,
        Expr::Call(_, arguments) => arguments.iter().all(reads_only_its_element),
        Expr::Path { absolute, steps } => {
            let is_attribute =
                |step: &Step| step.axis == Axis::Attribute && step.predicates.is_empty();
            !absolute && steps.iter().all(is_attribute)
        }
        Expr::Filter { .. } => false,
    }
}
