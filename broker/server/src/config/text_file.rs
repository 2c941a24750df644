//! Reads the small text files that settings refer to.

use std::io::Read;
use std::path::Path;

const MAX_BYTES: usize = 16 << 20;

/// Returns the text without a byte order mark. The error names the file, and never quotes it.
pub fn read_text(path: &Path) -> Result<String, String> {
    let failed = |cause: &dyn std::fmt::Display| format!("cannot read the file {}: {cause}", path.display());
    let mut text = String::new();
    let file = std::fs::File::open(path).map_err(|error| failed(&error))?;
    if file.take(MAX_BYTES as u64 + 1).read_to_string(&mut text).map_err(|error| failed(&error))? > MAX_BYTES
    {
        return Err(failed(&"it is larger than 16 MiB"));
    }
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}
