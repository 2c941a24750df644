//! Notices the habits of other query languages in the words of a search, which are searched as they are.

const FOREIGN_KEYWORDS: [&str; 9] =
    ["SELECT", "WHERE", "IN", "IS", "LIKE", "ILIKE", "BETWEEN", "TO", "CONTAINS"];

pub const OPERATORS: &str = "A field needs one of the operators : = != < <= > >=, as in value.total>200, and quotes \
                             around a name with a blank, as in value.\"first name\"=Ann.";

/// Advice on a word without quotes that stands alone.
pub fn of_text(word: &str) -> Option<String> {
    if ["or", "and", "not"].iter().any(|keyword| word.eq_ignore_ascii_case(keyword)) {
        return Some("AND, OR and NOT are operators only in capitals.".to_owned());
    }
    let is_foreign = FOREIGN_KEYWORDS.iter().any(|keyword| word.eq_ignore_ascii_case(keyword));
    let is_required = word.strip_prefix('+').is_some_and(|rest| rest.starts_with(char::is_alphabetic));
    (is_foreign || is_required || word.contains(['=', '<', '>']))
        .then(|| format!("{word} is searched as text. {OPERATORS}"))
}

/// Advice on any word without quotes.
pub fn of_operand(word: &str) -> Option<&'static str> {
    if word.starts_with('/') && word.ends_with("/i") {
        Some("A regular expression ignores case if it begins with (?i).")
    } else if word.contains('*') {
        Some("* is no wildcard. Use a regular expression, as in key:/^order-/.")
    } else if ["True", "False", "None", "TRUE", "FALSE", "NULL"].contains(&word) {
        Some("JSON writes true, false and null.")
    } else if word.starts_with('(') {
        Some("A field has one operand. Repeat the field, as in key=a OR key=b.")
    } else {
        None
    }
}

/// Advice on a word that directly follows an operand without quotes, as in `value.name=Ann Lee`.
pub fn of_word_after_value(word: &str) -> String {
    format!("{word} is a term of its own. If it belongs to the value before it, put that value in quotes.")
}

/// Advice on the operand of `<` or `>`.
pub fn of_limit(limit: &str) -> Option<&'static str> {
    let hour = limit.split_once(':').and_then(|(hour, _)| hour.parse::<u8>().ok());
    hour.map(|_| "A time without a date is one of today. To compare it as text, put it in quotes.")
}

/// Advice on a name that was taken for a field of the value.
pub fn of_name(name: &str) -> Option<&'static str> {
    match name {
        "offset" | "partition" | "time" | "timestamp" => Some(
            "To select by a record's own offset, time or partition, use From, Until and Partition, or their options.",
        ),
        "_exists_" | "has" => Some("To ask whether a field exists, write value.NAME: without an operand."),
        _ => None,
    }
}

/// Advice on the word after `NOT`, as in `404 NOT FOUND`.
pub fn of_negated(word: &str) -> Option<&'static str> {
    let is_shouted = !word.is_empty() && word.chars().all(char::is_uppercase);
    is_shouted.then_some("To find a phrase with the word NOT, put it in quotes.")
}
