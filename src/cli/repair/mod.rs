//! The commands that examine, back up, move and repair a store.

pub mod backup;
pub mod doctor;
pub mod du;
pub mod fsync;
#[path = "../../tools/migrate/mod.rs"]
pub mod migrate;
pub mod quota;
#[path = "../../tools/recover/mod.rs"]
pub mod recover;
#[path = "../../tools/restore/mod.rs"]
pub mod restore;
#[path = "../../tools/rollback/mod.rs"]
pub mod rollback;
