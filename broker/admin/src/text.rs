//! Formats counts, sizes and names for people.

/// A longer list of names is abbreviated in messages.
const MAX_NAMES: usize = 10;

/// Formats ids as `1,2,3`, or as `-` if there are none.
pub fn ids(ids: &[i32]) -> String {
    if ids.is_empty() { "-".to_owned() } else { ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",") }
}

/// Returns `id` for use in a suggested command, or `placeholder` if it needs quoting. Any client can choose an
/// id, and the command may be pasted into a shell.
pub fn shell_word<'a>(id: &'a str, placeholder: &'a str) -> &'a str {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-:/".contains(c);
    if id.chars().all(is_plain) && !id.starts_with('-') { id } else { placeholder }
}

/// Formats a count with its noun, such as `1 topic` or `3 topics`.
pub fn count(number: usize, thing: &str) -> String {
    if number == 1 { format!("1 {thing}") } else { format!("{number} {thing}s") }
}

pub fn abbreviate(names: &[String]) -> String {
    match names.split_at_checked(MAX_NAMES) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

/// Formats a size in decimal units, such as `1.5 GB`.
pub fn bytes(bytes: u64) -> String {
    let units = ["B", "kB", "MB", "GB", "TB"];
    let mut value = bytes as f64;
    let mut unit = 0;
    while value >= 999.5 && unit + 1 < units.len() {
        value /= 1000.0;
        unit += 1;
    }
    if unit == 0 { format!("{bytes} B") } else { format!("{value:.1} {}", units[unit]) }
}

#[cfg(test)]
mod tests {
    use super::bytes;

    #[test]
    fn sizes_are_readable() {
        assert_eq!(bytes(999), "999 B");
        assert_eq!(bytes(1_500), "1.5 kB");
        assert_eq!(bytes(2_000_000_000), "2.0 GB");
    }
}
