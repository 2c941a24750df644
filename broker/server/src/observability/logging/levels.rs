//! Log levels that can be changed at runtime.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use ottla_types::security::AUDIT_TARGET;
use parking_lot::Mutex;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::{FilterFn, Targets};
use tracing_subscriber::{Registry, reload};

/// Kafka's name for the audit log. `kafka-configs` changes only the loggers that a broker lists.
const AUTHORIZER_LOGGER: &str = "kafka.authorizer.logger";

pub(super) type Filter = FilterFn<Predicate>;
type Predicate = Box<dyn Fn(&tracing::Metadata<'_>) -> bool + Send + Sync>;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidLevel {
    #[error(
        "{text:?} is not a log level; use off, error, warn, info, debug or trace, and target=level for one target"
    )]
    Malformed { text: String },
    #[error("{AUDIT_TARGET} cannot be lowered below info at runtime, because ottla.audit.log.file is set")]
    HidesAuditFile,
}

/// A shared handle to the log filter of the process.
#[derive(Clone)]
pub struct Levels {
    state: Arc<Mutex<Directives>>,
    handle: reload::Handle<Filter, Registry>,
    /// The audit log has a file, which does not follow the base level.
    pub(super) has_audit_file: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Directives {
    base: LevelFilter,
    targets: BTreeMap<String, LevelFilter>,
}

impl fmt::Debug for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Levels({})", self.current())
    }
}

impl Levels {
    pub(crate) fn new(directives: &str) -> Result<(Self, reload::Layer<Filter, Registry>), InvalidLevel> {
        let state: Directives = directives.parse()?;
        let (layer, handle) = reload::Layer::new(state.filter());
        Ok((Self { state: Arc::new(Mutex::new(state)), handle, has_audit_file: false }, layer))
    }

    /// The current levels, in the syntax that [`Self::set`] accepts.
    pub fn current(&self) -> String {
        self.state.lock().to_string()
    }

    /// Replaces all levels. Malformed directives leave them unchanged.
    pub fn set(&self, directives: &str) -> Result<(), InvalidLevel> {
        self.apply(&mut self.state.lock(), directives.parse()?)
    }

    /// Sets the level of one target (a module path), or removes its override if `level` is `None`. The target
    /// `root` denotes the base level, and Kafka's `kafka.authorizer.logger` the audit log.
    pub fn set_target(&self, target: &str, level: Option<&str>) -> Result<(), InvalidLevel> {
        let level = level.map(parse_level).transpose()?;
        let target = if target == AUTHORIZER_LOGGER { AUDIT_TARGET } else { target };
        let mut current = self.state.lock();
        let mut state = current.clone();
        match (target, level) {
            ("root", level) => state.base = level.unwrap_or(LevelFilter::INFO),
            (target, Some(level)) => {
                state.targets.insert(target.to_owned(), level);
            }
            (target, None) => {
                state.targets.remove(target);
            }
        }
        self.apply(&mut current, state)
    }

    /// The level of each target, with the base level under `root`.
    pub fn targets(&self) -> BTreeMap<String, String> {
        let state = self.state.lock();
        let targets = state.targets.iter().map(|(target, level)| (target.clone(), level.to_string()));
        let named = [
            ("root", &state.base),
            (AUTHORIZER_LOGGER, state.targets.get(AUDIT_TARGET).unwrap_or(&state.base)),
        ];
        targets.chain(named.map(|(name, level)| (name.to_owned(), level.to_string()))).collect()
    }

    fn apply(&self, current: &mut Directives, mut state: Directives) -> Result<(), InvalidLevel> {
        if self.has_audit_file {
            let level = *state.targets.entry(AUDIT_TARGET.to_owned()).or_insert(LevelFilter::INFO);
            if level < LevelFilter::INFO && Some(&level) != current.targets.get(AUDIT_TARGET) {
                return Err(InvalidLevel::HidesAuditFile);
            }
        }
        if let Err(error) = self.handle.modify(|filter| *filter = state.filter()) {
            tracing::error!("failed to change log levels: {error}");
        }
        *current = state;
        Ok(())
    }
}

impl Directives {
    fn filter(&self) -> Filter {
        let targets = Targets::new().with_default(self.base).with_targets(self.targets.clone());
        let highest = self.targets.values().copied().fold(self.base.max(LevelFilter::INFO), Ord::max);
        let predicate: Predicate = Box::new(move |line| {
            targets.would_enable(line.target(), line.level()) || super::audit_lines::is_mandatory(line)
        });
        FilterFn::new(predicate).with_max_level_hint(highest)
    }
}

impl FromStr for Directives {
    type Err = InvalidLevel;

    fn from_str(directives: &str) -> Result<Self, InvalidLevel> {
        let mut state = Self { base: LevelFilter::INFO, targets: BTreeMap::new() };
        for directive in directives.split(',').map(str::trim).filter(|directive| !directive.is_empty()) {
            match directive.split_once('=') {
                Some((target, level)) if !target.trim().is_empty() => {
                    state.targets.insert(target.trim().to_owned(), parse_level(level)?);
                }
                Some(_) => return Err(InvalidLevel::Malformed { text: directive.to_owned() }),
                None => state.base = parse_level(directive)?,
            }
        }
        Ok(state)
    }
}

impl fmt::Display for Directives {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.base)?;
        self.targets.iter().try_for_each(|(target, level)| write!(f, ",{target}={level}"))
    }
}

/// Accepts Log4j's `FATAL` as an alias of `error`.
fn parse_level(text: &str) -> Result<LevelFilter, InvalidLevel> {
    match text.trim().to_ascii_lowercase().as_str() {
        "off" => Ok(LevelFilter::OFF),
        "error" | "fatal" => Ok(LevelFilter::ERROR),
        "warn" => Ok(LevelFilter::WARN),
        "info" => Ok(LevelFilter::INFO),
        "debug" => Ok(LevelFilter::DEBUG),
        "trace" => Ok(LevelFilter::TRACE),
        _ => Err(InvalidLevel::Malformed { text: text.trim().to_owned() }),
    }
}
