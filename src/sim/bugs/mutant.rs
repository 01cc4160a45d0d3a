//! The switch that enables one planted bug.
//!
//! Planted bugs measure how good the tests are. `src/sim/bin/sim/plant.rs` adds this file and the
//! `.diff` files next to it to a copy of the sources. The real core never contains them. It also
//! appends a call of `mutants!` with the bugs that `src/sim/bugs/names/` lists.

use std::cell::Cell;

macro_rules! mutants {
    ($($name:ident: $doc:literal,)*) => {
        /// A planted bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mutant { $(#[doc = $doc] $name,)* }

        impl Mutant {
            /// All planted bugs.
            pub const ALL: &[Mutant] = &[$(Mutant::$name,)*];

            /// The name of the variant.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Mutant::$name => stringify!($name),)* }
            }

            /// A sentence that describes the bug.
            #[must_use]
            pub fn sentence(self) -> &'static str {
                match self { $(Mutant::$name => $doc,)* }
            }
        }
    };
}

thread_local! {
    static ARMED: Cell<Option<Mutant>> = Cell::new(named());
}

/// The bug named in `QUORATE_MUTANT`. This lets ordinary tests run with a planted bug.
fn named() -> Option<Mutant> {
    let name = std::env::var("QUORATE_MUTANT").ok()?;
    Mutant::ALL.iter().copied().find(|mutant| mutant.name() == name)
}

/// Enables one bug, or none, for all cores on this thread.
pub fn arm(mutant: Option<Mutant>) {
    ARMED.set(mutant);
}

/// Whether the bug is enabled.
#[must_use]
pub fn is_armed(mutant: Mutant) -> bool {
    ARMED.get() == Some(mutant)
}

/// Whether any bug is enabled.
#[must_use]
pub fn is_any_armed() -> bool {
    ARMED.get().is_some()
}

/// Whether the bug with this name is enabled.
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        $crate::mutant::is_armed($crate::mutant::Mutant::$name)
    };
}
