//! The surface of an OpenAPI document.
//!
//! References are expanded, so that a field is named by its path in the data: `.name` is a property, `[]` an
//! array item, `.*` a map value, and `(label)` one alternative of a union.

use serde_json::Value;

use crate::Surface;

/// The operations of an OpenAPI document, with their parameters, bodies and responses.
pub fn of_openapi(document: &Value) -> Surface {
    let mut walk = Walk::new(document);
    for (path, methods) in entries(&document["paths"]) {
        for (method, operation) in entries(methods) {
            walk.operation(&format!("{} {path}", method.to_uppercase()), operation);
        }
    }
    walk.surface
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

struct Walk<'a> {
    document: &'a Value,
    surface: Surface,
    /// Whether the caller sends the data. A required field is a restriction for a sender and a guarantee for
    /// a receiver.
    is_input: bool,
    /// The references that are being expanded.
    open: Vec<&'a str>,
}

impl<'a> Walk<'a> {
    fn new(document: &'a Value) -> Self {
        Walk { document, surface: Surface::default(), is_input: false, open: Vec::new() }
    }

    fn operation(&mut self, item: &str, operation: &'a Value) {
        self.surface.add(item, format!("operation {}", text(&operation["operationId"])));
        self.is_input = true;
        for parameter in items(&operation["parameters"]) {
            let item = format!("{item} {}:{}", text(&parameter["in"]), text(&parameter["name"]));
            self.surface.input(&item, parameter["required"] == true);
            self.schema(&item, &parameter["schema"], false);
        }
        if let Some(body) = operation.get("requestBody") {
            let item = format!("{item} request");
            self.surface.input(&item, body["required"] == true);
            self.content(&item, body);
        }
        self.is_input = false;
        for (status, response) in entries(&operation["responses"]) {
            self.surface.add(item, format!("status {status}"));
            // Errors of all operations share their schema.
            let is_problem = entries(&response["content"])
                .any(|(_, media)| media["schema"]["$ref"] == "#/components/schemas/Problem");
            let item = if is_problem { "Problem".to_owned() } else { format!("{item} {status}") };
            self.content(&item, response);
        }
    }

    fn content(&mut self, item: &str, message: &'a Value) {
        for (media_type, media) in entries(&message["content"]) {
            self.surface.add(item, media_type);
            self.schema(item, &media["schema"], false);
        }
    }

    fn resolve(&self, schema: &'a Value) -> &'a Value {
        let Some(reference) = schema["$ref"].as_str() else { return schema };
        let target = self.document.pointer(reference.trim_start_matches('#'));
        target.unwrap_or_else(|| panic!("{reference} is not defined"))
    }

    fn schema(&mut self, item: &str, schema: &'a Value, is_nullable: bool) {
        if let Some(reference) = schema["$ref"].as_str() {
            if self.open.contains(&reference) {
                return self.surface.add(item, "recursive");
            }
            self.open.push(reference);
            self.schema(item, self.resolve(schema), is_nullable);
            self.open.pop();
            return;
        }
        items(&schema["allOf"]).for_each(|part| self.schema(item, part, is_nullable));
        self.union(item, schema, is_nullable);
        let mut types: Vec<String> = match &schema["type"] {
            Value::String(name) => vec![name.clone()],
            names => items(names).map(text).collect(),
        };
        if !types.is_empty() {
            types.extend(is_nullable.then(|| "null".to_owned()));
            types.sort_by_key(|name| (name == "null", name.clone()));
            types.dedup();
            self.surface.add(item, types.join("|"));
        }
        items(&schema["enum"])
            .for_each(|value| self.surface.add(item, format!("={}", text(value))));
        self.members(item, schema);
    }

    fn union(&mut self, item: &str, schema: &'a Value, is_nullable: bool) {
        let all = items(&schema["anyOf"]).chain(items(&schema["oneOf"]));
        let (null, others): (Vec<_>, Vec<_>) = all.partition(|one| one["type"] == "null");
        let is_nullable = is_nullable || !null.is_empty();
        match others[..] {
            [] => {}
            [only] => self.schema(item, only, is_nullable),
            _ => {
                self.surface.add(item, if is_nullable { "union|null" } else { "union" });
                for one in others {
                    self.schema(&format!("{item}({})", self.label(one)), one, false);
                }
            }
        }
    }

    /// Names an alternative independently of its position: by its tag, its definition, or its type.
    fn label(&self, schema: &'a Value) -> String {
        let tag = entries(&self.resolve(schema)["properties"]).find_map(|(name, property)| {
            let [only] = &property["enum"].as_array()?[..] else { return None };
            Some(format!("{name}={}", text(only)))
        });
        let name = schema["$ref"].as_str().and_then(|path| path.rsplit('/').next());
        tag.or(name.map(str::to_owned)).unwrap_or_else(|| text(&schema["type"]))
    }

    fn members(&mut self, item: &str, schema: &'a Value) {
        for (name, property) in entries(&schema["properties"]) {
            let item = format!("{item}.{name}");
            let is_required = items(&schema["required"]).any(|required| required == name);
            if self.is_input {
                self.surface.input(&item, is_required);
            } else {
                self.surface.add(&item, "field");
                if is_required {
                    self.surface.add(&item, "always present");
                }
            }
            self.schema(&item, property, false);
        }
        for (suffix, keyword) in [("[]", "items"), (".*", "additionalProperties")] {
            if schema[keyword].is_object() {
                self.schema(&format!("{item}{suffix}"), &schema[keyword], false);
            }
        }
        for (index, part) in items(&schema["prefixItems"]).enumerate() {
            self.schema(&format!("{item}[{index}]"), part, false);
        }
    }
}
