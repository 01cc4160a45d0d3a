//! Checks that etcd's users and roles are still those of a snapshot.

use quorate_etcd::Code;
use quorate_etcd::file::permissions_of;
use quorate_etcd::messages::{
    AuthRoleGetRequest, AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse,
    AuthUserGetRequest, AuthUserGetResponse, AuthUserListResponse, Empty,
};
use quorate_state::kv::users::{ROOT, Users};

use super::source::EtcdSource;
use crate::Error;

impl EtcdSource {
    pub(super) async fn has_users(&self, users: &Users) -> Result<bool, Error> {
        match self.client.call("/etcdserverpb.Auth/AuthStatus", &Empty {}).await {
            Ok(AuthStatusResponse { enabled, auth_revision, .. }) => {
                Ok(enabled == users.is_enabled && auth_revision.max(1) == users.changes + 1)
            }
            // etcd 3.4 has no such call, so compare the lists. They do not show a changed password.
            Err(refused) if refused.is(Code::Unimplemented) => {
                Ok(self.lists_users(users).await? && self.lists_roles(users).await?)
            }
            Err(refused) => Err(self.failed(&refused)),
        }
    }

    async fn lists_users(&self, users: &Users) -> Result<bool, Error> {
        let all: AuthUserListResponse = self.call("/etcdserverpb.Auth/UserList", &Empty {}).await?;
        let mut is_same = all.users.iter().eq(users.users.keys());
        for (name, user) in users.users.iter().filter(|(name, _)| all.users.contains(name)) {
            let request = AuthUserGetRequest { name: name.clone() };
            let found: AuthUserGetResponse =
                self.call("/etcdserverpb.Auth/UserGet", &request).await?;
            is_same &= user.roles == found.roles.into_iter().collect();
        }
        Ok(is_same)
    }

    async fn lists_roles(&self, users: &Users) -> Result<bool, Error> {
        let all: AuthRoleListResponse = self.call("/etcdserverpb.Auth/RoleList", &Empty {}).await?;
        let mut is_same = all.roles.iter().eq(users.roles.keys());
        // The role root may do everything, whatever is stored or listed for it.
        let is_compared = |name: &String| name != ROOT && all.roles.contains(name);
        for (name, role) in users.roles.iter().filter(|(name, _)| is_compared(name)) {
            let request = AuthRoleGetRequest { role: name.clone() };
            let found: AuthRoleGetResponse =
                self.call("/etcdserverpb.Auth/RoleGet", &request).await?;
            is_same &= permissions_of(found.perm).as_ref() == Some(role);
        }
        Ok(is_same)
    }
}
