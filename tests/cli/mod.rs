//! The command line: its input, output, exit codes and advice.

mod bench;
mod du_and_locks;
mod events;
mod first_mistakes;
mod first_steps;
mod folders;
mod history_and_rollback;
mod inputs;
mod leases;
mod playground;
mod scripting;
mod top;
mod which_cluster;
mod wrong_paths;
