//! A minimal broker binary for multi-process tests. Each argument is a `key=value` setting.

use ottla_node::config::{BrokerConfig, Sources};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    ottla_observability::abort_on_panic();
    let sources = Sources::of_process(None, std::env::args().skip(1).collect());
    Ok(ottla_server::run(BrokerConfig::load(&sources)?, None)?)
}
