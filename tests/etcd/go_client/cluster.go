package main

import (
	"bufio"
	"fmt"
	"os"
	"strconv"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
)

func members(client *clientv3.Client) {
	listed := must(client.MemberList(ctx)).Members
	equal(len(listed), len(endpoints))
	for i, member := range listed {
		equal(member.ClientURLs, []string{"http://" + endpoints[i]})
		status := must(client.Status(ctx, endpoints[i]))
		equal(status.Header.MemberId, member.ID)
	}
}

func saveSnapshot(path string) {
	client := connect("", endpoints[0])
	must(client.Put(ctx, "saved", "by Go"))
	file := must(os.Create(path))
	must(file.ReadFrom(must(client.Snapshot(ctx))))
	ok(file.Close())
}

// failover keeps a watch at every member, a lease and a lock while the leader is killed.
func failover(client *clientv3.Client) {
	session := newSession(client)
	mutex := concurrency.NewMutex(session, "failover")
	ok(mutex.Lock(ctx))
	start := must(client.Put(ctx, "step", "0")).Header.Revision
	var watches []clientv3.WatchChan
	for _, endpoint := range endpoints {
		watcher := connect("", endpoint)
		watch := watcher.Watch(ctx, "step", clientv3.WithRev(start))
		equal(events(watch, 1), []string{"PUT step=0"})
		watches = append(watches, watch)
		// The watch moves only if its member dies.
		watcher.SetEndpoints(endpoints...)
	}
	var want []string
	for step := 1; step <= 20; step++ {
		if step == 10 {
			fmt.Println("kill the leader")
			must(bufio.NewReader(os.Stdin).ReadString('\n'))
		}
		// The comparison makes a retry safe, whatever became of the first attempt.
		isNext := clientv3.Compare(clientv3.Value("step"), "=", strconv.Itoa(step-1))
		until(func() bool {
			put := clientv3.OpPut("step", strconv.Itoa(step))
			_, err := client.Txn(ctx).If(isNext, mutex.IsOwner()).Then(put).Commit()
			return err == nil
		})
		want = append(want, fmt.Sprintf("PUT step=%d", step))
	}
	equal(read(client, "step"), []string{"step=20"})
	for _, watch := range watches {
		equal(events(watch, len(want)), want)
	}
	equal(must(client.KeepAliveOnce(ctx, session.Lease())).TTL, 60)
	ok(mutex.Unlock(ctx))
}

func users(client *clientv3.Client) {
	for _, name := range []string{"root", "app"} {
		must(client.UserAdd(ctx, name, name))
		must(client.RoleAdd(ctx, name))
		must(client.UserGrantRole(ctx, name, name))
	}
	readWrite := clientv3.PermissionType(clientv3.PermReadWrite)
	must(client.RoleGrantPermission(ctx, "app", "app/", "app0", readWrite))
	must(client.AuthEnable(ctx))
	_, err := client.Put(ctx, "app/a", "anybody")
	equal(err, rpctypes.ErrUserEmpty)
	root, app := connect("root", endpoints...), connect("app", endpoints...)
	must(app.Put(ctx, "app/a", "1"))
	_, err = app.Get(ctx, "step")
	equal(err, rpctypes.ErrPermissionDenied)
	must(root.UserRevokeRole(ctx, "app", "app"))
	_, err = app.Put(ctx, "app/a", "2")
	equal(err, rpctypes.ErrPermissionDenied)
	equal(read(root, "app/a"), []string{"app/a=1"})
}
