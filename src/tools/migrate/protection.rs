//! Refuses to copy keys into a cluster that would show them to callers whom etcd turns away.

use futures_util::future::join_all;
use quorate_etcd::Code;
use quorate_etcd::messages::{AuthStatusResponse, COPY_REPORT, CopyReport, Empty};

use super::Migration;
use crate::grpc::GrpcClient;
use crate::{Cause, Error};

const REQUIRE_TOKENS: &str =
    "run `quorate auth init --out admin.token`, and add `--token-file admin.token` to this command";

impl Migration<'_> {
    /// Checks that the target, whose report this is, asks for as much as etcd does.
    pub(super) async fn require_protection(&self, report: &CopyReport) -> Result<(), Error> {
        if !report.is_open {
            return Ok(());
        }
        if self.source_has_logins().await? {
            return Err(lacks_tokens(report));
        }
        if self.source.client.has_certificate() && self.target_serves_strangers().await? {
            let text = format!(
                "nothing was copied to {:?}: etcd asks for a client certificate, but this cluster \
                 would show the keys to callers without one. Give its nodes tls.mode = \"require\" \
                 and tls.client_certificates = true, or {REQUIRE_TOKENS}. If etcd needs no \
                 certificate, leave out --from-cert",
                report.cluster
            );
            return Err(Error::new(Cause::Refused, text));
        }
        Ok(())
    }

    async fn source_has_logins(&self) -> Result<bool, Error> {
        let client = &self.source.client;
        match client.call("/etcdserverpb.Auth/AuthStatus", &Empty {}).await {
            Ok(AuthStatusResponse { enabled, .. }) => Ok(enabled || client.has_token()),
            // etcd 3.4 has no such call.
            Err(refused) if refused.is(Code::Unimplemented) => Ok(client.has_token()),
            Err(refused) => Err(self.source.failed(&refused)),
        }
    }

    async fn target_serves_strangers(&self) -> Result<bool, Error> {
        let strangers = self.target.client.strangers()?;
        Ok(join_all(strangers.iter().map(is_admitted)).await.contains(&true))
    }
}

/// The refusal to copy an etcd with logins into a cluster that requires no tokens.
pub(super) fn lacks_tokens(report: &CopyReport) -> Error {
    let text = format!(
        "nothing was copied to {:?}: etcd asks for a login, but this cluster would show the keys to \
         callers without one. First {REQUIRE_TOKENS}",
        report.cluster
    );
    Error::new(Cause::Refused, text)
}

/// Whether the connection is accepted. A node that then asks for a token does so only because this
/// machine is not its own, since the cluster requires none.
async fn is_admitted(stranger: &GrpcClient) -> bool {
    match stranger.call::<CopyReport>(COPY_REPORT, &Empty {}).await {
        Ok(_) => true,
        Err(refused) => {
            refused.is_about_rights()
                || refused.is(Code::PermissionDenied)
                || refused.is(Code::Unauthenticated)
        }
    }
}
