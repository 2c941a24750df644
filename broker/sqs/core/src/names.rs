//! The names, URLs and ARNs of queues. Only the name in a URL or an ARN counts, whatever its host, region and account.

use crate::{Code, Error, Result};
use ottla_queues_core::FIFO_SUFFIX;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

pub const ACCOUNT: &str = "000000000000";
const MAX_NAME_BYTES: usize = 80;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// The rule for the names of new queues, and for the ids of a batch's entries.
#[must_use]
pub fn is_plain(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// A declared queue may have a name that CreateQueue would refuse.
pub fn check_new(name: &str, is_fifo: bool) -> Result<()> {
    let stem = if is_fifo { name.strip_suffix(FIFO_SUFFIX) } else { Some(name) };
    if name.len() <= MAX_NAME_BYTES && stem.is_some_and(is_plain) {
        return Ok(());
    }
    let rule = "A name has 1 to 80 letters, digits, hyphens or underscores. It ends in .fifo if, and only if, the \
                attribute FifoQueue is true.";
    Err(Error::invalid("QueueName", name, rule))
}

/// `origin` has the form `https://host:port`.
#[must_use]
pub fn url(origin: &str, name: &str) -> String {
    format!("{origin}/{ACCOUNT}/{}", utf8_percent_encode(name, ESCAPED))
}

/// A name alone counts as its URL.
pub fn of_url(url: &str) -> Result<String> {
    let last = url.trim_end_matches('/').rsplit('/').next().filter(|name| !name.is_empty());
    Ok(percent_decode_str(last.ok_or_else(|| Error::missing("QueueUrl"))?).decode_utf8_lossy().into_owned())
}

#[must_use]
pub fn arn(region: &str, name: &str) -> String {
    format!("arn:aws:sqs:{region}:{ACCOUNT}:{name}")
}

pub fn of_arn(arn: &str) -> Result<&str> {
    match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["arn", _, "sqs", _, _, name] => Ok(name),
        _ => Err(Code::InvalidParameterValue.because(format!("{arn:.200} is not the ARN of a queue."))),
    }
}
