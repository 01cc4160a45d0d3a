//! Applies what happened to the tokens and users after a moment of an archive, so that a restore of
//! that moment lets nobody in who was shut out later.
//!
//! Tokens and users are matched by name. One that was removed stays away, and one that was changed
//! comes back with its later secret and rights. Newer ones are left out, unless the cluster would
//! have no admin without them.

use std::collections::BTreeMap;

use quorate_protocol::types::TokenId;
use quorate_protocol::wire::client::{Grant, Mode};
use quorate_state::kv::users::{ROOT, User, Users};
use quorate_state::kv::{Access, StoredToken};

/// The tokens and users at the beginning and at the end of a later period.
#[derive(Clone, Copy)]
pub(super) struct Period<'a> {
    pub(super) start: &'a Access,
    pub(super) end: &'a Access,
}

impl Period<'_> {
    /// The table `own` after this period's changes. It is never more open than `own`.
    pub(super) fn applied_to(self, own: &Access) -> Access {
        let is_end_more_open = strictness(self.end.mode()) < strictness(own.mode());
        let stricter = if is_end_more_open { own } else { self.end };
        let mode = stricter.with_users(Users::default()).mode();
        let mut numbers = unused_numbers(own);
        let mut tokens = self.tokens(own);
        let mut users = Users { is_enabled: stricter.users().is_enabled, ..self.users(own) };
        // `auth recover` acts in an admin's name, so a closed cluster must always have one.
        if mode != Mode::Off && !tokens.values().any(is_lasting_admin) {
            let has_admin = admins(self.end).next().is_some();
            for (admin, number) in admins(if has_admin { self.end } else { own }).zip(&mut numbers)
            {
                tokens.retain(|_, it| it.token.name != admin.token.name);
                tokens.insert(number, admin.clone());
            }
        }
        let is_root = |user: &&User| user.roles.contains(ROOT);
        let root_of = |users: &Users| users.users.get(ROOT).filter(is_root).cloned();
        if users.is_enabled
            && root_of(&users).is_none()
            && let Some(root) = root_of(self.end.users()).or_else(|| root_of(own.users()))
            && let Some(number) = numbers.next()
        {
            let roles = [ROOT.to_owned()].into();
            users.users.insert(ROOT.to_owned(), User { number: number.get(), roles, ..root });
        }
        own.with_tokens(mode, tokens).with_users(users)
    }

    fn tokens(self, own: &Access) -> BTreeMap<TokenId, StoredToken> {
        let by_name = |table: &Access| -> BTreeMap<String, StoredToken> {
            table.tokens().map(|(_, it)| (it.token.name.clone(), it.clone())).collect()
        };
        let (start, end) = (by_name(self.start), by_name(self.end));
        let kept = own.tokens().filter_map(|(number, known)| {
            let name = &known.token.name;
            Some((number, merged(known, start.get(name), end.get(name))?))
        });
        kept.collect()
    }

    fn users(self, own: &Access) -> Users {
        let (own, start, end) = (own.users(), self.start.users(), self.end.users());
        let roles = own.roles.iter().filter_map(|(name, role)| {
            Some((name.clone(), merged(role, start.roles.get(name), end.roles.get(name))?))
        });
        let mut roles: BTreeMap<_, _> = roles.collect();
        let mut users = BTreeMap::new();
        for (name, user) in &own.users {
            // A later number is a log index that the restored store will give out again.
            let [start_user, end_user] = [start, end]
                .map(|it| it.users.get(name).map(|it| User { number: user.number, ..it.clone() }));
            let Some(mut kept) = merged(user, start_user.as_ref(), end_user.as_ref()) else {
                continue;
            };
            let newer = kept.roles.iter().filter(|role| !own.roles.contains_key(*role));
            roles.extend(
                newer.filter_map(|role| Some((role.clone(), end.roles.get(role)?.clone()))),
            );
            kept.roles.retain(|role| role == ROOT || roles.contains_key(role));
            users.insert(name.clone(), kept);
        }
        Users { users, roles, ..own.clone() }
    }
}

/// What becomes of `own`, if its namesake has gone from `start` to `end`.
fn merged<T: Clone + PartialEq>(own: &T, start: Option<&T>, end: Option<&T>) -> Option<T> {
    if start.is_none() || start == end || end == Some(own) {
        return Some(own.clone());
    }
    // If two timelines have changed it differently, each version may be one that the other has
    // revoked.
    end.filter(|_| start == Some(own)).cloned()
}

fn strictness(mode: Mode) -> u8 {
    match mode {
        Mode::Off => 0,
        Mode::Accept => 1,
        Mode::Require => 2,
    }
}

fn admins(table: &Access) -> impl Iterator<Item = &StoredToken> {
    table.tokens().map(|(_, known)| known).filter(|known| is_lasting_admin(known))
}

fn is_lasting_admin(known: &StoredToken) -> bool {
    known.token.ends_at == 0 && known.token.grant == Grant::all()
}

/// Numbers that neither `table` has nor any log index reaches.
fn unused_numbers(table: &Access) -> impl Iterator<Item = TokenId> + use<> {
    let of_users = table.users().users.values().map(|user| user.number);
    let used = table.tokens().map(|(number, _)| number.get()).chain(of_users);
    (used.fold(3 * Users::FIRST_COPIED, u64::max) + 1..).filter_map(TokenId::new)
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::client::{Role, Token};
    use quorate_state::kv::users::{Password, Permissions};

    use super::*;

    /// Each token is a name and a secret. Those whose names begin with `admin` are admins.
    fn with_tokens(mode: Mode, tokens: &[(&str, u8)]) -> Access {
        let stored = |&(name, secret): &(&str, u8)| {
            let grant =
                if name.starts_with("admin") { Grant::all() } else { Grant::of(Role::Reader) };
            let token = Token { name: name.to_owned(), grant, ends_at: 0 };
            (TokenId::new(secret.into()).unwrap(), StoredToken::new(token, [secret; 32]))
        };
        Access::default().with_tokens(mode, tokens.iter().map(stored).collect())
    }

    fn secrets(table: &Access) -> Vec<(&str, u8)> {
        table.tokens().map(|(_, it)| (it.token.name.as_str(), it.hash[0])).collect()
    }

    /// Each user is a name, a password and a role.
    fn with_users(is_enabled: bool, all: &[(&str, u8, &str)]) -> Access {
        let mut users = Users { is_enabled, ..Users::default() };
        for &(name, secret, role) in all {
            let (salt, token_hash) = (Default::default(), [secret; 32]);
            let password = Password { memory_kib: 1, passes: 1, salt, token_hash, bcrypt: None };
            let roles = [role.to_owned()].into();
            let user = User { number: secret.into(), password: Some(password), roles };
            users.users.insert(name.to_owned(), user);
            users.roles.insert(role.to_owned(), Permissions::new());
        }
        Access::default().with_users(users)
    }

    fn until(own: &Access, end: &Access) -> Access {
        Period { start: own, end }.applied_to(own)
    }

    #[test]
    fn a_table_that_nobody_has_changed_stays_the_same() {
        let tokens = with_tokens(Mode::Require, &[("admin", 1), ("app", 2)]);
        let users = with_users(true, &[(ROOT, 1, ROOT), ("ann", 2, "keys")]);
        for own in [Access::default(), tokens, users] {
            assert_eq!(until(&own, &own), own);
        }
    }

    #[test]
    fn revoked_and_replaced_secrets_stay_away_and_newer_tokens_are_left_out() {
        let own = with_tokens(Mode::Require, &[("admin", 1), ("leaked", 2), ("rotated", 3)]);
        let end = with_tokens(Mode::Require, &[("admin", 1), ("rotated", 4), ("admin2", 5)]);
        let restored = until(&own, &end);
        assert_eq!(secrets(&restored), [("admin", 1), ("rotated", 4)]);
        assert_eq!(restored.number("rotated"), own.number("rotated"));
    }

    #[test]
    fn deleted_users_old_passwords_and_revoked_roles_stay_away() {
        let own = with_users(true, &[(ROOT, 1, ROOT), ("ann", 2, "all"), ("bob", 3, "all")]);
        let restored = until(&own, &with_users(true, &[(ROOT, 1, ROOT), ("ann", 4, "few")]));
        let logins = [2, 3, 4].map(|it| restored.user_with_token(&[it; 32]).map(String::as_str));
        assert_eq!(logins, [None, None, Some("ann")]);
        assert!(restored.users().roles.keys().eq(["few", ROOT]));
        assert!(restored.users().users["ann"].roles.iter().eq(["few"]));
        assert_eq!(restored.number("ann"), own.number("ann"));
    }

    #[test]
    fn a_cluster_that_was_closed_at_either_time_is_closed_and_has_an_admin() {
        let tokens = with_tokens(Mode::Require, &[("admin", 1)]);
        let other = with_tokens(Mode::Require, &[("admin2", 2)]);
        let users = with_users(true, &[(ROOT, 3, ROOT)]);
        let accepting = with_tokens(Mode::Accept, &[("admin3", 4)]);
        let all = [Access::default(), accepting, tokens, other, users];
        for (own, end) in all.iter().flat_map(|own| all.iter().map(move |end| (own, end))) {
            let restored = until(own, end);
            let wanted = strictness(own.mode()).max(strictness(end.mode()));
            assert_eq!(strictness(restored.mode()), wanted, "{own:?} {end:?}");
            assert!(wanted == 0 || restored.admin_except(None).is_some(), "{own:?} {end:?}");
        }
        let restored = until(&all[2], &all[3]);
        assert_eq!(secrets(&restored), [("admin2", 2)]);
        assert!(restored.number("admin2").unwrap().get() > Users::FIRST_COPIED);
    }

    #[test]
    fn another_timeline_revokes_only_what_it_has_had() {
        let table = |tokens: &[(&str, u8)]| with_tokens(Mode::Require, tokens);
        let own = table(&[("admin", 1), ("leaked", 2), ("own", 3), ("both", 5)]);
        let start = table(&[("admin", 1), ("leaked", 2), ("both", 4)]);
        let end = table(&[("admin", 1), ("both", 6)]);
        let restored = Period { start: &start, end: &end }.applied_to(&own);
        assert_eq!(secrets(&restored), [("admin", 1), ("own", 3)]);
    }
}
