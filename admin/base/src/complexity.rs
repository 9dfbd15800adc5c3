//! Limits on the number of items in a text, checked before it is parsed.
//!
//! A limit in bytes does not bound memory: a tree of tiny items takes up to 100 times the size of its text.

const JSON_VALUES_MAX: usize = 100_000;
const CIB_ELEMENTS_MAX: usize = 1_000_000;
const CONFIGURATION_ELEMENTS_MAX: usize = 250_000;
/// A larger configuration would not fit into a request to the daemon.
const CONFIGURATION_BYTES_MAX: usize = 32 << 20;
/// The scheduler needs several kilobytes for each.
const PRIMITIVES_MAX: usize = 50_000;
/// Averages; an operation in the history has about 17 attributes.
const ATTRIBUTES_PER_ELEMENT: usize = 6;
const LINES_PER_ELEMENT: usize = 4;

fn check(count: usize, max: usize, items: &str) -> Result<(), String> {
    if count > max {
        return Err(format!("the input is too large: it has more than {max} {items}"));
    }
    Ok(())
}

/// Checks a JSON text.
pub fn check_json(text: &[u8]) -> Result<(), String> {
    let mut values = 0;
    let mut is_in_string = false;
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => _ = bytes.next(),
            b'[' | b'{' | b',' if !is_in_string => values += 1,
            _ => {}
        }
    }
    check(values, JSON_VALUES_MAX, "JSON values")
}

/// Checks a text that may contain a whole CIB as XML, or any part of one.
pub fn check_cib(text: &str) -> Result<(), String> {
    match text.split_once("</configuration>") {
        Some((configuration, _)) => check_configuration(configuration.as_bytes())?,
        None => check_primitives(text)?,
    }
    check_xml(text.as_bytes(), CIB_ELEMENTS_MAX)
}

/// Checks a text that may contain a configuration as XML. Applying one makes several copies of it.
pub fn check_configuration(text: &[u8]) -> Result<(), String> {
    check(text.len(), CONFIGURATION_BYTES_MAX, "bytes of configuration")?;
    check_primitives(&String::from_utf8_lossy(text))?;
    check_xml(text, CONFIGURATION_ELEMENTS_MAX)
}

fn check_primitives(xml: &str) -> Result<(), String> {
    check(xml.matches("<primitive").count(), PRIMITIVES_MAX, "primitives")
}

/// Checks a script for `pcs` or `crm`.
pub fn check_script(text: &str) -> Result<(), String> {
    let defines = |line: &&str| {
        let words = Vec::from_iter(line.split_whitespace());
        let creates = |pair: &[&str]| matches!(pair, ["resource" | "stonith", "create"]);
        words.contains(&"primitive") || words.windows(2).any(creates)
    };
    let statements = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    check(statements.filter(defines).count(), PRIMITIVES_MAX, "primitives")
}

fn check_xml(text: &[u8], elements_max: usize) -> Result<(), String> {
    if text.len() <= elements_max {
        return Ok(());
    }
    let count = |wanted: u8| memchr::memchr_iter(wanted, text).count();
    let is_opening = |at: &usize| text.get(at + 1).is_some_and(|next| *next != b'/');
    let elements = memchr::memchr_iter(b'<', text).filter(is_opening).count();

    check(elements, elements_max, "XML elements")?;
    check(count(b'='), elements_max * ATTRIBUTES_PER_ELEMENT, "attributes")?;
    check(count(b'\n'), elements_max * LINES_PER_ELEMENT, "lines")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_may_have_as_many_primitives_as_a_document() {
        for line in ["pcs -f x resource  create a Dummy\n", "primitive a Dummy\n"] {
            let script = line.repeat(PRIMITIVES_MAX);
            assert!(check_script(&format!("{script}# {line}")).is_ok());
            assert!(check_script(&format!("{script}{line}")).is_err());
        }
    }

    #[test]
    fn a_fragment_may_have_as_many_primitives_as_a_whole_cib() {
        let primitives = "<primitive/>".repeat(PRIMITIVES_MAX);
        for (begin, end) in
            [("", ""), ("<resources>", "</resources>"), ("<configuration>", "</configuration>")]
        {
            assert!(check_cib(&format!("{begin}{primitives}{end}")).is_ok());
            assert!(check_cib(&format!("{begin}{primitives}<primitive/>{end}")).is_err());
        }
    }

    #[test]
    fn only_json_values_outside_strings_count() {
        let many = "{},".repeat(JSON_VALUES_MAX);
        assert!(check_json(format!(r#"["\\",{many}]"#).as_bytes()).is_err());
        assert!(check_json(format!(r#"["\"{many}"]"#).as_bytes()).is_ok());
    }
}
