package tests

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc/metadata"
)

func TestAUserOverTLSLogsInAgainButRepeatsNoWriteInDoubt(t *testing.T) {
	t.Parallel()
	cluster := prepare(t, 1, "[tls]\nmode = \"require\"\n")
	cluster.quorate("certs", "init")
	cluster.quorate("certs", "node", "1")
	cluster.start(0, current(t))
	ca, err := os.ReadFile(filepath.Join(cluster.folder, "certs", "ca.pem"))
	check(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	config := clientv3.Config{Endpoints: cluster.endpoints, TLS: &tls.Config{RootCAs: roots}}
	stranger := connect(t, config, patient)
	check(t, stranger.put("a"))
	enableRoot(stranger)
	equal(t, "error", stranger.put("a"), rpctypes.ErrUserEmpty)

	config.Username = "root"
	config.Password = "secret"
	c := connect(t, config, patient)
	operator := connect(t, config, patient)
	// Setting the password ends the logins, even if it is the same one.
	endLogins := func() {
		_, err := operator.UserChangePassword(c.ctx, "root", "secret")
		check(t, err)
	}
	endLogins()
	c.inject(loseAnswer)
	check(t, c.put("a"))
	endLogins()
	check(t, c.put("a"))
	c.inject(func(key string, send func() error) error {
		defer endLogins()
		return loseAnswer(key, send)
	})
	isUnknown(t, c.put("a"))
	check(t, c.put("a"))
	equal(t, "writes", c.executed("a"), 5)
}

func enableRoot(c *client) {
	_, err := c.UserAdd(c.ctx, "root", "secret")
	check(c.t, err)
	_, err = c.UserGrantRole(c.ctx, "root", "root")
	check(c.t, err)
	_, err = c.AuthEnable(c.ctx)
	check(c.t, err)
}

func TestEachTokenInAContextHasItsOwnRenewedSession(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "[session]\nttl_ms = 9_000\n")
	root := cluster.quorate("auth", "init")
	check(t, os.WriteFile(filepath.Join(cluster.folder, "root"), []byte(root), 0o600))
	app := cluster.quorate("--token-file", "root", "token", "create", "app", "--role", "writer")
	c := cluster.connect(patient)
	as := func(token string) context.Context {
		return metadata.AppendToOutgoingContext(c.ctx, "token", token)
	}
	for round := 1; round <= 2; round++ {
		for _, token := range []string{root, app} {
			c.inject(loseAnswer)
			_, err := c.Put(as(token), "a", "")
			check(t, err)
		}
		until(t, "the sessions are renewed", func() bool { return c.sent("/Renew") >= 2 })
	}
	equal(t, "sessions", c.sent("/Open"), 2)
	c.ctx = as(app)
	equal(t, "writes", c.executed("a"), 4)
}

func TestATokenForOneLockAndElectionIsEnoughForThem(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "")
	root := cluster.quorate("auth", "init")
	check(t, os.WriteFile(filepath.Join(cluster.folder, "root"), []byte(root), 0o600))
	token := cluster.quorate("--token-file", "root", "token", "create", "app", "--role", "writer",
		"--lock", "mail", "--election", "mail")
	c := connect(t, clientv3.Config{Endpoints: cluster.endpoints, Username: "app", Password: token}, patient)
	first, err := concurrency.NewSession(c.Client)
	check(t, err)
	second, err := concurrency.NewSession(c.Client)
	check(t, err)
	holder := concurrency.NewMutex(first, "lock/mail")
	check(t, holder.Lock(c.ctx))
	locked := make(chan error)
	go func() { locked <- concurrency.NewMutex(second, "lock/mail").Lock(c.ctx) }()
	until(t, "the second client waits", func() bool {
		places, err := c.Get(c.ctx, "lock/mail/", clientv3.WithPrefix())
		check(t, err)
		return places.Count == 2
	})
	check(t, holder.Unlock(c.ctx))
	check(t, <-locked)

	election := concurrency.NewElection(first, "election/mail")
	check(t, election.Campaign(c.ctx, "ann"))
	check(t, election.Proclaim(c.ctx, "bob"))
	equal(t, "leader", string((<-election.Observe(c.ctx)).Kvs[0].Value), "bob")
	check(t, election.Resign(c.ctx))
	check(t, c.ActiveConnection().Invoke(c.ctx, "/v3lockpb.Lock/Lock",
		&named{[]byte("lock/mail"), int64(second.Lease())}, &ignored{}))
	for _, name := range []string{"lock/mail-payroll", "lock/mail/x"} {
		equal(t, name, concurrency.NewMutex(first, name).Lock(c.ctx), rpctypes.ErrPermissionDenied)
	}
}
