//! The meaning of a pattern that selects the topics, groups, ACLs or settings of a mirror.

/// The characters, other than the dot, that make a text a regular expression.
const OPERATORS: [char; 13] = ['\\', '*', '+', '?', '|', '^', '$', '(', ')', '[', ']', '{', '}'];

/// The regular expression for the whole names that `pattern` selects. A pattern without operators is a name, so
/// `orders.eu` does not select `orders-eu`.
#[must_use]
pub fn anchored(pattern: &str) -> String {
    if pattern.contains(OPERATORS) {
        format!("^(?s:{pattern})$")
    } else {
        format!("^{}$", pattern.replace('.', r"\."))
    }
}
