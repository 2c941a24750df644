//! Writes YAML that Kubernetes reads back unchanged.
//!
//! `serde_yaml` quotes a string if YAML 1.2 needs that. kubectl and Helm read YAML 1.1, in which `off` is a boolean
//! and `1_000` is a number.

use anyhow::ensure;
use serde::Serialize;
use serde_yaml::Value;

/// `serde_yaml` has no option to quote a string, but must quote one that begins with this character.
const MARK: char = '\0';
/// The beginning of a marked string in the output.
const WRITTEN_MARK: &str = "\"\\0";

pub(crate) fn to_string(content: &impl Serialize) -> anyhow::Result<String> {
    let value = serde_yaml::to_value(content)?;
    let marked_text = serde_yaml::to_string(&with_marks(value.clone()))?;
    let text = marked_text.replace(WRITTEN_MARK, "\"");
    ensure!(serde_yaml::from_str::<Value>(&text)? == value, "a string looks like the mark {WRITTEN_MARK}");
    Ok(text)
}

fn with_marks(value: Value) -> Value {
    match value {
        Value::String(text) if may_change_type(&text) => Value::String(format!("{MARK}{text}")),
        Value::Sequence(items) => Value::Sequence(items.into_iter().map(with_marks).collect()),
        Value::Mapping(entries) => {
            let marked = entries.into_iter().map(|(key, value)| (with_marks(key), with_marks(value)));
            Value::Mapping(marked.collect())
        }
        other => other,
    }
}

/// Whether YAML 1.1 may take the unquoted text for a boolean, a number, a date or a special key.
fn may_change_type(text: &str) -> bool {
    const WORDS: [&str; 8] = ["y", "yes", "n", "no", "on", "off", "<<", "="];
    let unsigned = text.trim_start_matches(['+', '-', '.', '_']);
    unsigned.starts_with(|first: char| first.is_ascii_digit())
        || WORDS.iter().any(|word| text.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::collections::BTreeMap;
    use std::io::Write;
    use std::process::{Command, Stdio};

    fn read_by_kubectl(yaml: &str) -> serde_json::Value {
        let mut kubectl = Command::new("kubectl")
            .args(["patch", "--local", "--filename=-", "--type=merge", "--patch={}", "--output=json"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        kubectl.stdin.take().unwrap().write_all(yaml.as_bytes()).unwrap();
        serde_json::from_slice(&kubectl.wait_with_output().unwrap().stdout).unwrap()
    }

    #[test]
    #[ignore = "needs kubectl"]
    fn kubectl_reads_back_the_definitions() {
        for (file, definition) in ottla_operator_core::schema::definitions() {
            let read = read_by_kubectl(&to_string(&definition).unwrap());
            assert!(definition == serde_json::from_value(read).unwrap(), "{file} has changed");
        }
    }

    #[test]
    #[ignore = "needs kubectl"]
    fn kubectl_reads_back_strings_that_look_like_other_types() {
        let words = "off Off ON y N yes No true null ~ << = 1_000 -1_0.5 .5_0 0777 0b11 0x1F 1e3 12:30 2026-01-01 .inf";
        let by_key: BTreeMap<_, _> = words.split(' ').map(|word| (word, [word])).collect();
        let object = json!({"apiVersion": "example.com/v1", "kind": "Words", "metadata": {"name": "all"}, "spec": by_key});
        assert_eq!(read_by_kubectl(&to_string(&object).unwrap()), object);
    }

    #[test]
    fn a_string_that_looks_like_the_mark_is_refused() {
        assert!(to_string(&r#"ends with "\0""#).unwrap_err().to_string().contains("looks like the mark"));
    }
}
