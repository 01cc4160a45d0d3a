//! The arguments of `quota`.

use bytesize::ByteSize;
use clap::Subcommand;

use super::{Escapes, Prefix};

/// The subcommands of `quota`.
#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// Limit the size of the keys under a prefix, as `quorate du` shows it
    #[command(allow_missing_positional = true)]
    Set {
        /// The prefix
        #[command(flatten)]
        prefix: Prefix,
        /// The limit in bytes, or with a unit, such as 500MB or 2GiB
        #[arg(value_parser = size)]
        size: u64,
        /// Whether to decode escape sequences
        #[command(flatten)]
        escapes: Escapes,
    },
    /// List the quotas, and how much of each is used
    List,
    /// Remove the quota of a prefix
    Remove {
        /// The prefix
        #[command(flatten)]
        prefix: Prefix,
        /// Whether to decode escape sequences
        #[command(flatten)]
        escapes: Escapes,
    },
}

/// Reads a size. `MB` and `M` are a million bytes; `MiB` and `Mi` are 2^20, as in Kubernetes.
fn size(text: &str) -> Result<u64, String> {
    match text.parse() {
        Ok(ByteSize(0)) => {
            Err("a quota must be above 0: to remove it, use `quota remove`".to_owned())
        }
        // The parser returns this for every larger size too.
        Ok(ByteSize::MAX) => Err("the size is too large".to_owned()),
        Ok(ByteSize(bytes)) => Ok(bytes),
        Err(_) => {
            Err("write a number of bytes, or one with a unit, such as 500MB or 1.5GiB".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_is_read_with_the_usual_units_and_anything_else_is_refused() {
        let sizes = ["4096", "4096B", "2 kB", "500M", "64Mi", "1.5GiB"].map(|it| size(it).unwrap());
        assert_eq!(sizes, [4_096, 4_096, 2_000, 500_000_000, 64 << 20, 3 << 29]);
        for wrong in ["", "0", "GiB", "1,5G", "1.2.3", "-1", "5 bits", "99999999TB", "５"] {
            assert!(size(wrong).is_err(), "{wrong}");
        }
    }
}
