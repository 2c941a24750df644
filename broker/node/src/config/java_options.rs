//! Reads the options that Kafka's scripts and the JVM take from the environment.

use super::providers::Providers;
use ottla_text::read_text;

/// In ascending order of precedence.
pub(super) const VARIABLES: [&str; 10] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "_JAVA_OPTIONS",
];

/// The beginnings of the options that name a file of further options.
const FILE_OPTIONS: [&str; 2] = ["@", "-XX:VMOptionsFile="];

/// All options, of which a later one overrides an earlier one. They may hold secrets, so they have no `Debug`.
#[derive(Default)]
pub struct JavaOptions {
    pub(super) all: Vec<JavaOption>,
    /// The variable and the cause for each file of options that cannot be read.
    pub(super) unreadable: Vec<(&'static str, String)>,
}

pub(super) struct JavaOption {
    pub variable: &'static str,
    pub text: String,
}

impl JavaOption {
    /// The name and the value, if this sets a system property.
    pub fn property(&self) -> Option<(&str, &str)> {
        let assignment = self.text.strip_prefix("-D")?;
        Some(assignment.split_once('=').unwrap_or((assignment, "")))
    }
}

impl JavaOptions {
    pub fn read(providers: &Providers) -> Self {
        let mut options = Self::default();
        for variable in VARIABLES {
            for word in words(providers.variable(variable).unwrap_or_default()) {
                let Some(path) = FILE_OPTIONS.iter().find_map(|start| word.strip_prefix(start)) else {
                    options.all.push(JavaOption { variable, text: word });
                    continue;
                };
                match read_text(path.as_ref()) {
                    Ok(content) => {
                        let uncommented =
                            |line| words(line).into_iter().take_while(|word| !word.starts_with('#'));
                        let texts = content.lines().flat_map(uncommented);
                        options.all.extend(texts.map(|text| JavaOption { variable, text }));
                    }
                    Err(reason) => options.unreadable.push((variable, reason)),
                }
            }
        }
        options
    }

    pub(super) fn find(&self, name: &str) -> Option<&JavaOption> {
        self.all.iter().rfind(|option| option.property().is_some_and(|(known, _)| known == name))
    }

    /// The value of a system property.
    pub fn property(&self, name: &str) -> Option<&str> {
        Some(self.find(name)?.property()?.1)
    }
}

/// Splits at the blanks outside quotes, and drops the quotes. A quote without its counterpart is a plain character.
///
/// Env files and lists of Compose keep the quotes around a whole value, so a quoted part that begins with an option
/// is split again at each further option.
fn words(text: &str) -> Vec<String> {
    let mut all = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let is_quoted = rest.starts_with(['"', '\'']);
        let mut word = String::new();
        while let Some(first) = rest.chars().next().filter(|first| !first.is_whitespace()) {
            rest = &rest[first.len_utf8()..];
            let may_quote = matches!(first, '"' | '\'') && (word.is_empty() || word.ends_with('='));
            match rest.split_once(first).filter(|_| may_quote) {
                Some((quoted, after)) => {
                    word.push_str(quoted);
                    rest = after;
                }
                None => word.push(first),
            }
        }
        if is_quoted && word.split_whitespace().skip(1).any(|part| part.starts_with('-')) {
            all.extend(words(&word));
        } else {
            all.push(word.trim().to_owned());
        }
        rest = rest.trim_start();
    }
    all
}

#[cfg(test)]
mod tests {
    use super::words;

    #[test]
    fn quotes_group_blanks_but_hide_no_option() {
        assert_eq!(
            words(" -Da='b c'\n\"-Dd=e f\"\t-Dg=it's -Dh=it's"),
            ["-Da=b c", "-Dd=e f", "-Dg=it's", "-Dh=it's"]
        );
        assert_eq!(words("\"-Xmx1g -Da='b c'\""), ["-Xmx1g", "-Da=b c"]);
        assert_eq!(words("\"-Xmx1g -Da=b"), ["\"-Xmx1g", "-Da=b"]);
    }
}
