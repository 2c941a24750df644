//! Writes cells of CSV that a spreadsheet neither computes nor converts.

use super::view::line;

/// Excel needs the byte order mark to read UTF-8.
pub const HEADING: &str = "\u{feff}time,partition,offset,key,value,headers,note\r\n";

const FORMULA_SIGNS: [char; 4] = ['=', '+', '-', '@'];
/// A spreadsheet takes `MARCH1` and `Dec 5` for dates.
const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// One quoted cell without line breaks. An apostrophe in front marks it as text.
pub fn cell(text: &[u8]) -> String {
    let text = without_formulas_after_semicolons(&line(text));
    let mark = if stays_text(&text) { "" } else { "'" };
    format!("\"{mark}{}\"", text.replace('"', "\"\""))
}

fn stays_text(text: &str) -> bool {
    let word = text.split(|letter: char| !letter.is_alphabetic()).next().unwrap_or_default().to_lowercase();
    let is_month = word.len() >= 3 && MONTHS.iter().any(|month| month.starts_with(&word));
    let is_plain_word = !word.is_empty() && !is_month && word != "true" && word != "false";
    is_plain_word || text.starts_with(['{', '['])
}

/// In many countries Excel splits lines at semicolons, and then disregards the quotes of the cells.
fn without_formulas_after_semicolons(text: &str) -> String {
    let mut pieces = text.split(';');
    let mut safe = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let is_formula = piece.trim_start_matches(['"', ' ']).starts_with(FORMULA_SIGNS);
        safe.push_str(if is_formula { r"\u003b" } else { ";" });
        safe.push_str(piece);
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::cell;

    #[test]
    fn what_a_spreadsheet_would_change_is_marked() {
        for text in
            ["=1+1", "+49", "-1", "@a", " =1", "007", "9007199254740993", "1-2", "SEPT2", "TRUE", "'a", ""]
        {
            assert_eq!(cell(text.as_bytes()), format!("\"'{text}\""));
        }
        for text in ["order-17", "declined; again", "東京", "[1]"] {
            assert_eq!(cell(text.as_bytes()), format!("\"{text}\""));
        }
        assert_eq!(cell(b"a\"\n=1;=2"), r#""a""\n=1\u003b=2""#);
    }
}
