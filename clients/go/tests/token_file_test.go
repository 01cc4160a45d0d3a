package tests

import (
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"

	"quorate"
)

var encode = base64.RawURLEncoding.EncodeToString

// project replaces a file as a kubelet does: another link is renamed over it.
func (c *cluster) project(name, content string) string {
	folder, err := os.MkdirTemp(c.folder, "")
	check(c.t, err)
	target, link, file := filepath.Join(folder, "a"), filepath.Join(folder, "b"), filepath.Join(c.folder, name)
	check(c.t, os.WriteFile(target, []byte(content), 0o600))
	check(c.t, os.Symlink(target, link))
	check(c.t, os.Rename(link, file))
	return file
}

func (c *cluster) connectWithFile(name, token string) *client {
	option, err := quorate.TokenFile(c.project(name, token))
	check(c.t, err)
	return connect(c.t, clientv3.Config{Endpoints: c.endpoints, DialOptions: []grpc.DialOption{option}}, patient)
}

func TestWatchesAndLocksGoOnOnlyIfTheJWTIsReplaced(t *testing.T) {
	t.Parallel()
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	sign := func(end time.Time) string {
		claims := fmt.Sprintf(`{"iss":"i","aud":"a","sub":"app","exp":%d,"long":"%012000d"}`, end.Unix(), 0)
		message := encode([]byte(`{"alg":"EdDSA"}`)) + "." + encode([]byte(claims))
		return message + "." + encode(ed25519.Sign(private, []byte(message)))
	}
	cluster := prepare(t, 1, "[jwt]\nkeys = \"keys\"\nissuer = \"i\"\naudience = \"a\"\nnames = [\"*=*\"]\n")
	cluster.project("keys", fmt.Sprintf(`{"kty":"OKP","crv":"Ed25519","x":%q}`, encode(public)))
	cluster.start(0, current(t))
	cluster.leader()
	cluster.quorate("auth", "init", "--out", "root")
	cluster.quorate("--token-file", "root", "token", "create", "app", "--role", "writer")

	first := sign(time.Now().Add(10 * time.Second))
	begin := func(name string) (*client, clientv3.WatchChan, *concurrency.Session, *concurrency.Mutex) {
		c := cluster.connectWithFile(name, first)
		changes := c.Watch(c.ctx, "a", clientv3.WithCreatedNotify())
		equal(t, "created", (<-changes).Created, true)
		session, err := concurrency.NewSession(c.Client, concurrency.WithTTL(8))
		check(t, err)
		mutex := concurrency.NewMutex(session, name)
		check(t, mutex.Lock(c.ctx))
		check(t, c.put("b"))
		return c, changes, session, mutex
	}
	renewed, changes, session, kept := begin("kept")
	stale, staleChanges, staleSession, _ := begin("lost")
	cluster.project("kept", sign(time.Now().Add(time.Hour)))

	for response := range staleChanges {
		equal(t, "canceled", response.Canceled, true)
	}
	check(t, stale.ctx.Err())
	equal(t, "error", stale.put("a"), rpctypes.ErrInvalidAuthToken)
	check(t, concurrency.NewMutex(session, "lost").Lock(renewed.ctx))
	<-staleSession.Done()
	renewed.inject(loseAnswer)
	owned, err := renewed.Txn(renewed.ctx).If(kept.IsOwner()).Then(clientv3.OpPut("a", "")).Commit()
	check(t, err)
	equal(t, "still held", owned.Succeeded, true)
	equal(t, "events", len((<-changes).Events), 1)
	equal(t, "writes", renewed.executed("a"), 1)
	equal(t, "sessions", renewed.sent("/Open"), 1)
}

func TestATokenFileMayGetAnotherTokenOrBeEmptied(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "")
	cluster.quorate("auth", "init", "--out", "root")
	create := func(name, prefix string) string {
		return cluster.quorate("--token-file", "root", "token", "create", name, "--role", "writer", "--partial-prefix", prefix)
	}
	old, next := create("old", "a"), create("new", "b")
	c := cluster.connectWithFile("token", "\ufeff"+old+"\r\n")
	check(t, c.put("a"))
	cluster.project("token", next)
	until(t, "the new token is sent", func() bool { _, err := c.Get(c.ctx, "b"); return err == nil })
	check(t, c.put("b"))
	cluster.project("token", "")
	time.Sleep(1100 * time.Millisecond)
	check(t, c.put("b"))
	equal(t, "writes", c.executed("b"), 2)

	_, err := quorate.TokenFile(old)
	equal(t, "a missing file", errors.Is(err, fs.ErrNotExist) && !strings.Contains(err.Error(), old), true)
}
