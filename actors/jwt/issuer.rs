//! One service that signs JWTs. Its keys and its rules count only together.

use std::path::PathBuf;
use std::sync::Arc;

use quorate_sync::Published;

use super::Refused;
use super::key_file::KeyFile;
use super::public_key::PublicKey;
use super::rules::{Claims, Rules};
use super::token::Token;

/// One section of the configuration, with the keys of its file.
#[derive(Debug)]
pub struct Issuer {
    pub(crate) rules: Rules,
    path: PathBuf,
    file: Published<KeyFile>,
    /// Why the file could not be used at the last reload.
    fault: Published<Option<String>>,
}

impl Issuer {
    /// Reads the keys.
    ///
    /// # Errors
    /// A sentence that names the setting and the file, and says why the file cannot be used.
    pub fn open(path: PathBuf, rules: Rules) -> Result<Self, String> {
        let file = KeyFile::read(&path, rules.rsa).map_err(|why| unusable(&rules, &why))?;
        Ok(Self { file: Published::new(file), rules, path, fault: Published::default() })
    }

    /// Names the file, its keys and those that were left out.
    #[must_use]
    pub fn describe(&self) -> String {
        let file = self.file.get();
        let keys = format!("{} has {}", self.path.display(), file.describe());
        [&[keys][..], &file.warnings[..]].concat().join("; ")
    }

    /// Reads the file again. Returns whether the keys have changed; after an error they have not.
    pub(super) fn reload(&self) -> Result<bool, String> {
        let read = KeyFile::read(&self.path, self.rules.rsa);
        let fault = read.as_ref().err().cloned();
        let is_news = fault != self.fault.copy();
        self.fault.set(fault);
        let new = read.map_err(|why| {
            if is_news {
                log::warn!("{}: the old keys stay in use: {why}", self.rules.section);
            }
            unusable(&self.rules, &why)
        })?;
        let old = self.file.get();
        let has_changed = is_news || new.keys != old.keys || new.describe() != old.describe();
        if has_changed {
            self.file.set(new);
        }
        Ok(has_changed)
    }

    pub(super) fn key_count(&self) -> usize {
        self.file.get().keys.len()
    }

    pub(super) fn is_broken(&self) -> bool {
        self.fault.get().is_some()
    }

    pub(super) fn has_key(&self, key: &Arc<PublicKey>) -> bool {
        self.file.get().keys.contains(key)
    }

    /// Checks the signature, and then the claims. Returns the key that has signed them.
    pub(super) fn verify(&self, token: &Token) -> Result<(Arc<PublicKey>, Claims), Refused> {
        let signed = token.verify(&self.file.get().keys);
        let section = &self.rules.section;
        let (key, claims) = signed.map_err(|cause| Refused::unsigned(cause, section))?;
        let refused = |cause| Refused::signed(cause, section, self.rules.subject(&claims));
        Ok((key, self.rules.check(&claims).map_err(refused)?))
    }
}

fn unusable(rules: &Rules, why: &str) -> String {
    format!("{}.keys: {why}", rules.section)
}
