//! The operator as a binary of its own. In a release, `ottla-operator` is a second name of `ottla` instead.

fn main() -> std::process::ExitCode {
    ottla_operator::program::main(ottla_commit::commit!())
}
