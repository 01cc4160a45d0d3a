//! The commands that examine, back up, move and repair a store.

pub mod backup;
pub mod doctor;
pub mod du;
pub mod fsync_benchmark;
pub mod migrate;
pub mod quota;
pub mod recover;
pub mod restore;
pub mod rollback;
