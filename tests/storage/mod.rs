//! A node's files: checkpoints and snapshots, full disks, and corruption.

mod corruption;
mod disk_space;
mod interrupted_checkpoints;
mod snapshots;
mod tmpfs;
