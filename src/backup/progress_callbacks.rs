//! How the reader of a backup reports to its caller.

/// Receives the warnings and the progress of a long read.
pub trait Observer {
    /// Something is wrong, but the work goes on.
    fn warn(&self, text: &str);

    /// A remark for a person, which may be left out.
    fn note(&self, text: &str);

    /// A step of `total` units begins.
    fn step(&self, doing: &'static str, total: u64) -> Box<dyn Progress>;

    /// The verification of a backup with `total` records begins.
    fn records(&self, total: u64) -> Box<dyn Progress>;
}

/// How far a step is. It is dropped when the step ends.
pub trait Progress {
    /// Sets the number of units that are done.
    fn set(&self, done: u64);

    /// Adds to that number.
    fn add(&self, more: u64);

    /// Corrects the total, so that this many units remain.
    fn set_remaining(&self, remaining: u64);
}
