//! Validates results against the published schema, supporting only the keywords that it uses. Stricter than
//! clients should be: undeclared properties are errors.

use serde_json::Value;

pub(crate) struct Schema(Value);

impl Schema {
    pub(crate) fn read() -> Schema {
        let text = include_str!("../../../../manual/src/schema.json");
        Schema(serde_json::from_str(text).expect("the schema is JSON"))
    }

    fn definition(&self, name: &str) -> Option<&Value> {
        self.0["$defs"].get(name)
    }

    /// Panics if a command's result does not match the schema.
    #[track_caller]
    pub(crate) fn check(&self, command: &str, result: &Value) {
        // Arguments follow the verb.
        let words: Vec<&str> = command.split_whitespace().collect();
        let names = (1..=words.len()).rev().map(|count| words[..count].join("-"));
        let rule = names.into_iter().find_map(|name| self.definition(&name));
        let rule = rule.unwrap_or_else(|| panic!("the schema says nothing about '{command}'"));
        let wrong = self.problems(rule, result, "");
        assert!(wrong.is_empty(), "{command}: {}\n{result:#}", wrong.join("\n"));
    }

    fn problems(&self, rule: &Value, value: &Value, at: &str) -> Vec<String> {
        let keywords = rule.as_object().expect("a schema is an object");
        let mut wrong = Vec::new();
        for (keyword, said) in keywords {
            let list = || said.as_array().into_iter().flatten();
            match keyword.as_str() {
                "description" | "required" | "minItems" | "additionalProperties" => {}
                "$ref" => {
                    let name = said.as_str().and_then(|path| path.strip_prefix("#/$defs/"));
                    let rule = name.and_then(|name| self.definition(name)).expect("a definition");
                    wrong.extend(self.problems(rule, value, at));
                }
                "type" => {
                    let is = |name: &Value| name.as_str().is_some_and(|name| is_a(name, value));
                    if !is(said) && !list().any(is) {
                        wrong.push(format!("{at} is not of type {said}: {value}"));
                    }
                }
                "enum" if list().any(|one| one == value) => {}
                "enum" => wrong.push(format!("{at} is not one of {said}: {value}")),
                "anyOf" => {
                    let each: Vec<Vec<String>> =
                        list().map(|rule| self.problems(rule, value, at)).collect();
                    if each.iter().all(|wrong| !wrong.is_empty()) {
                        wrong.extend(each.into_iter().flatten());
                    }
                }
                "items" => {
                    let items = value.as_array().into_iter().flatten().enumerate();
                    let of = |(n, item)| self.problems(said, item, &format!("{at}/{n}"));
                    wrong.extend(items.flat_map(of));
                }
                "prefixItems" => {
                    let Some(items) = value.as_array() else { continue };
                    if items.len() != list().count() {
                        wrong.push(format!("{at} has {} items", items.len()));
                    }
                    let pairs = list().zip(items).enumerate();
                    let of = |(n, (rule, item))| self.problems(rule, item, &format!("{at}/{n}"));
                    wrong.extend(pairs.flat_map(of));
                }
                "properties" => wrong.extend(self.of_object(rule, value, at)),
                other => panic!("the schema uses '{other}', which this check does not know"),
            }
        }
        wrong
    }

    fn of_object(&self, rule: &Value, value: &Value, at: &str) -> Vec<String> {
        let Some(fields) = value.as_object() else { return Vec::new() };
        let required = rule["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let missing = required.filter(|name| !fields.contains_key(*name));
        let missing: Vec<String> = missing.map(|name| format!("{at}/{name} is missing")).collect();
        let wrong = fields.iter().flat_map(|(name, value)| {
            let at = format!("{at}/{name}");
            match rule["properties"].get(name) {
                Some(rule) => self.problems(rule, value, &at),
                None => vec![format!("{at} is not described")],
            }
        });
        missing.into_iter().chain(wrong).collect()
    }
}

fn is_a(name: &str, value: &Value) -> bool {
    match name {
        "null" => value.is_null(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_i64() || value.is_u64(),
        "number" => value.is_number(),
        "string" => value.is_string(),
        "array" => value.is_array(),
        "object" => value.is_object(),
        other => panic!("the schema uses the type '{other}', which does not exist"),
    }
}
