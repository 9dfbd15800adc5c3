//! Handles the XML prolog.

use crate::error::DecodeError;

/// Maximum bytes of an XML declaration to examine.
const DECLARATION_MAX: usize = 256;

/// The encoding that an XML declaration at the start names.
pub(crate) fn declared_encoding(bytes: &[u8]) -> Option<String> {
    let rest = bytes.trim_ascii_start().strip_prefix(b"<?xml")?;
    let head = String::from_utf8_lossy(&rest[..rest.len().min(DECLARATION_MAX)]);
    let (_, value) = head.split_once("?>")?.0.split_once("encoding")?;
    let value = value.trim_start().strip_prefix('=')?.trim_start().strip_prefix(['"', '\''])?;
    Some(value.split_once(['"', '\''])?.0.to_owned())
}

/// Replaces an XML document type declaration with blanks; other text is unchanged.
///
/// This is not left to the XML parser, because each node parses a change itself, and nodes of an earlier
/// release would reject what the others accept. No external DTD is ever loaded.
///
/// # Errors
/// If the declaration defines entities or attribute defaults, whose removal would change the document's
/// meaning.
pub fn without_doctype(mut text: String) -> Result<String, DecodeError> {
    let Some(start) = doctype_start(&text) else { return Ok(text) };
    // Leave an unterminated declaration for the parser to report.
    let Some(length) = doctype_length(&text[start..]) else { return Ok(text) };
    let doctype = &text[start..start + length];
    if let Some(at) = ["<!ENTITY", "<!ATTLIST"].iter().filter_map(|word| doctype.find(word)).min() {
        let reason = "a document type that declares entities or attributes is not supported; expand \
                      it with 'xmllint --noent --dtdattr --dropdtd'";
        return Err(DecodeError::after(&text[..start + at], reason.to_owned()));
    }
    let blanks: String =
        doctype.bytes().map(|byte| if byte == b'\n' { '\n' } else { ' ' }).collect();
    text.replace_range(start..start + length, &blanks);
    Ok(text)
}

fn doctype_start(text: &str) -> Option<usize> {
    let mut rest = text.trim_start();
    while !rest.starts_with("<!DOCTYPE") {
        let end = if rest.starts_with("<?") {
            "?>"
        } else {
            rest.starts_with("<!--").then_some("-->")?
        };
        rest = rest.split_once(end)?.1.trim_start();
    }
    Some(text.len() - rest.len())
}

fn doctype_length(text: &str) -> Option<usize> {
    let (mut rest, mut depth) = (text, 0_usize);
    loop {
        rest = &rest[rest.find(['<', '>', '"', '\''])?..];
        let (mark, after) = rest.split_at(1);
        rest = match mark {
            "<" if after.starts_with("!--") => after.split_once("-->")?.1,
            "<" => {
                depth += 1;
                after
            }
            ">" if depth <= 1 => return Some(text.len() - after.len()),
            ">" => {
                depth -= 1;
                after
            }
            quote => after.split_once(quote)?.1,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blanking_doctype_preserves_positions() {
        for doctype in [
            "<!DOCTYPE cib>",
            "<!DOCTYPE cib SYSTEM \"a>ü.dtd\">",
            "<!DOCTYPE cib [\n<!-- it's -->\n<!ELEMENT cib ANY>]>",
        ] {
            let (head, tail) = ("<?xml version=\"1.0\"?>\n<!-- c -->\n", "\n<cib/>");
            let text = without_doctype([head, doctype, tail].concat()).unwrap();
            let middle = text.strip_prefix(head).unwrap().strip_suffix(tail).unwrap();
            assert_eq!((middle.trim(), middle.len()), ("", doctype.len()));
            assert_eq!(middle.matches('\n').count(), doctype.matches('\n').count());
        }
        for text in ["# <!DOCTYPE a>", "<a><![CDATA[<!DOCTYPE a>]]></a>", "<!DOCTYPE a ["] {
            assert_eq!(without_doctype(text.to_owned()).unwrap(), text);
        }
    }

    #[test]
    fn entities_are_refused() {
        let error = without_doctype("<!DOCTYPE a [\n<!ENTITY e 'x'>]><a>&e;</a>".to_owned());
        assert_eq!(error.unwrap_err().line, 2);
    }
}
