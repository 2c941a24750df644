//! Log levels that can be changed at runtime.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use ottla_observability::log_targets;
use ottla_types::security::AUDIT_TARGET;
use parking_lot::Mutex;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::{Registry, reload};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{text:?} is not a log level; use off, error, warn, info, debug or trace, and target=level for one target"
)]
pub struct InvalidLevel {
    /// The level or directive that failed to parse.
    pub text: String,
}

/// A shared handle to the log filter of the process.
#[derive(Clone)]
pub struct Levels {
    state: Arc<Mutex<Directives>>,
    handle: reload::Handle<Targets, Registry>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Directives {
    base: LevelFilter,
    targets: BTreeMap<String, LevelFilter>,
}

impl fmt::Debug for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Levels({})", self.current())
    }
}

impl Levels {
    pub(crate) fn new(directives: &str) -> Result<(Self, reload::Layer<Targets, Registry>), InvalidLevel> {
        let state: Directives = directives.parse()?;
        let (layer, handle) = reload::Layer::new(state.filter());
        Ok((Self { state: Arc::new(Mutex::new(state)), handle }, layer))
    }

    /// The current levels, in the syntax that [`Self::set`] accepts.
    pub fn current(&self) -> String {
        self.state.lock().to_string()
    }

    /// Replaces all levels. Malformed directives leave them unchanged.
    pub fn set(&self, directives: &str) -> Result<(), InvalidLevel> {
        let new: Directives = directives.parse()?;
        let mut state = self.state.lock();
        *state = new;
        self.apply(&state);
        Ok(())
    }

    /// Sets the level of one target (a module path), or removes its override if `level` is `None`. The target
    /// `root` denotes the base level, and Kafka's `kafka.authorizer.logger` the audit log.
    pub fn set_target(&self, target: &str, level: Option<&str>) -> Result<(), InvalidLevel> {
        let level = level.map(parse_level).transpose()?;
        let target = if target == "kafka.authorizer.logger" { AUDIT_TARGET } else { target };
        let mut state = self.state.lock();
        match (target, level) {
            ("root", level) => state.base = level.unwrap_or(LevelFilter::INFO),
            (target, Some(level)) => {
                state.targets.insert(target.to_owned(), level);
            }
            (target, None) => {
                state.targets.remove(target);
            }
        }
        self.apply(&state);
        Ok(())
    }

    /// The level of each target, with the base level under `root`.
    pub fn targets(&self) -> BTreeMap<String, String> {
        let state = self.state.lock();
        let targets = state.targets.iter().map(|(target, level)| (target.clone(), level.to_string()));
        targets.chain([("root".to_owned(), state.base.to_string())]).collect()
    }

    fn apply(&self, state: &Directives) {
        if let Err(error) = self.handle.modify(|filter| *filter = state.filter()) {
            tracing::error!("failed to change log levels: {error}");
        }
    }
}

impl Directives {
    fn filter(&self) -> Targets {
        let successors = log_targets::aliases()
            .filter_map(|(former, successor)| Some((successor, *self.targets.get(former)?)));
        // A later directive replaces an earlier one for the same target.
        Targets::new().with_default(self.base).with_targets(successors).with_targets(self.targets.clone())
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
                Some(_) => return Err(InvalidLevel { text: directive.to_owned() }),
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
        _ => Err(InvalidLevel { text: text.trim().to_owned() }),
    }
}
