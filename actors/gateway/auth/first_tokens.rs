//! Turns tokens on in a store that requires none, for a node with `cluster.first_token_file`.

use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::wire::client::rights::audit_summary;
use quorate_protocol::wire::client::{AccessOp, Grant, Mode, Role, Token, TokenHash};
use quorate_state::kv::{Access, WriteOp};
use tokio::time::sleep;

use super::enable_logins::{change, current_access, until_required};
use crate::gateway::Gateway;
use crate::settings::FirstTokens;

/// Requires tokens if the node has first tokens. Otherwise warns if it shuts its clients out.
pub async fn require(gateway: Arc<Gateway>) {
    let exposure = &gateway.settings.web.exposure;
    if let Some(first) = &exposure.first_tokens {
        until_required(&gateway, async |access| step(&gateway, access, first).await).await;
    } else if exposure.is_closed() {
        warn_if_closed(&gateway).await;
    }
}

async fn step(gateway: &Gateway, access: &Access, first: &FirstTokens) -> Result<(), String> {
    let op = next_change(access, first);
    let what = audit_summary(&op);
    change(gateway, access, WriteOp::Access(Box::new(op))).await?;
    log::info!("audit: cluster.first_token_file: {what}: done");
    Ok(())
}

/// A store that has an admin does not get the first one back, because that may have been revoked.
fn next_change(access: &Access, first: &FirstTokens) -> AccessOp {
    let create = |name: &str, grant, hash| AccessOp::Create {
        token: Token { name: name.to_owned(), grant, ends_at: 0 },
        hash,
    };
    let is_admin = |token: &Token| token.ends_at == 0 && token.grant == Grant::all();
    if !access.tokens().any(|(_, known)| is_admin(&known.token)) {
        let names = (2..).map(|number| format!("admin-{number}"));
        let mut names = std::iter::once("admin".to_owned()).chain(names);
        let name = names.find(|name| access.number(name).is_none());
        return create(&name.expect("the names never end"), Grant::all(), first.admin);
    }
    let is_new = |hash: &TokenHash| {
        access.tokens().all(|(_, known)| known.hash != *hash && known.token.name != "join")
    };
    match first.join.filter(is_new) {
        Some(hash) => create("join", Grant::of(Role::Monitor), hash),
        None => AccessOp::Set(Mode::Require),
    }
}

async fn warn_if_closed(gateway: &Gateway) {
    let mode = loop {
        match current_access(gateway).await {
            Some(access) => break access.mode(),
            None => sleep(Duration::from_secs(1)).await,
        }
    };
    if mode == Mode::Off {
        log::warn!(
            "node: this cluster has no tokens, so the node refuses clients on other machines: run \
             `quorate auth init` on this machine, or set cluster.open = true to serve anybody"
        );
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::types::TokenId;
    use quorate_state::kv::StoredToken;

    use super::*;

    const FIRST: FirstTokens = FirstTokens { admin: [1; 32], join: Some([2; 32]) };

    fn token(name: &str, role: Role, ends_at: u64) -> Token {
        Token { name: name.to_owned(), grant: Grant::of(role), ends_at }
    }

    /// The next change of a store with these tokens, each with the byte that fills its hash.
    fn next_with(tokens: &[(&Token, u8)]) -> AccessOp {
        let stored = tokens.iter().map(|&(it, hash)| StoredToken::new(it.clone(), [hash; 32]));
        let numbered = (1..).filter_map(TokenId::new).zip(stored).collect();
        next_change(&Access::default().with_tokens(Mode::Off, numbered), &FIRST)
    }

    #[test]
    fn a_store_without_a_lasting_admin_gets_the_first_one_under_a_free_name() {
        let create = |name| AccessOp::Create { token: token(name, Role::Admin, 0), hash: [1; 32] };
        assert_eq!(next_with(&[]), create("admin"));
        for other in [token("admin", Role::Admin, 99), token("admin", Role::Writer, 0)] {
            assert_eq!(next_with(&[(&other, 9)]), create("admin-2"));
        }
    }

    #[test]
    fn a_store_with_another_admin_gets_only_the_join_token_and_replaces_none() {
        let admin = token("ops", Role::Admin, 0);
        let join = token("join", Role::Monitor, 0);
        let create = AccessOp::Create { token: join.clone(), hash: [2; 32] };
        assert_eq!(next_with(&[(&admin, 9)]), create);
        for known in [(&join, 8), (&token("renamed", Role::Monitor, 0), 2)] {
            assert_eq!(next_with(&[(&admin, 9), known]), AccessOp::Set(Mode::Require));
        }
    }
}
