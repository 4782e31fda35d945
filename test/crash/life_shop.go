package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/workload"
)

// The pods that store the clients' writes. Only the first has a standby. The last sleeps between two writes.
const safePod, plainPod, sleepyPod = "safe-0", "plain-0", "sleepy-0"

// shop is what should run: three Redis that sync each write, and an application that starts only once it reaches one of them.
type shop struct{ version, replicas int }

func (s shop) manifests() string {
	const database = `{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: %[1]s}, spec: {serviceName: %[1]s, selector: {matchLabels: {app: %[1]s}},
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}],
  template: {metadata: {labels: {app: %[1]s, tier: db}, annotations: {%[2]s}}, spec: {containers: [{name: redis, image: shop, imagePullPolicy: Never,
    command: [redis-server, --dir, /data, --appendonly, "yes", --appendfsync, always, --save, "", --protected-mode, "no"],
    lifecycle: {preStop: {sleep: {seconds: 3}}}, env: [{name: VERSION, value: "%[3]d"}], envFrom: [{secretRef: {name: key}}],
    volumeMounts: [{name: data, mountPath: /data}]}]}}}}`
	return strings.Join([]string{
		"{apiVersion: v1, kind: Secret, metadata: {name: key}, stringData: {KEY: sesame}}",
		"{apiVersion: v1, kind: Service, metadata: {name: plain}, spec: {selector: {app: plain}, ports: [{port: 6379}]}}",
		fmt.Sprintf(database, "safe", "drover.dev/failover: standby, drover.dev/standby-every: 5s, standby.drover.dev/owner-wait: 0s", s.version),
		fmt.Sprintf(database, "plain", "", s.version),
		fmt.Sprintf(database, "sleepy", "drover.dev/sleep-after: 1s", s.version),
		fmt.Sprintf(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: app}, spec: {replicas: %d, selector: {matchLabels: {app: app}},
  template: {metadata: {labels: {app: app}}, spec: {terminationGracePeriodSeconds: 3,
    initContainers: [{name: wait, image: shop, imagePullPolicy: Never, command: [sh, -c, "until timeout 3 redis-cli -h plain ping; do sleep 1; done"]}],
    containers: [{name: app, image: shop, imagePullPolicy: Never, command: [sleep, %dd]}]}}}}`, s.replicas, s.version+1),
	}, "\n---\n")
}

// withManifests runs a command that reads a shop's manifests.
func (e *edge) withManifests(ctx context.Context, command string, s shop) error {
	file := filepath.Join(e.scratch, fmt.Sprintf("shop-%d-%d.yaml", s.version, s.replicas))
	if err := os.WriteFile(file, []byte(s.manifests()), 0o600); err != nil {
		return err
	}
	return e.admin(ctx, command+" -f "+file)
}

// open starts the shop, and connects its clients.
func (e *edge) open(ctx context.Context) error {
	image, err := workload.Image(ctx, e.say, "redis-server", "dash", "coreutils")
	if err != nil {
		return err
	}
	for _, s := range e.Sites() {
		if out, err := e.Exec(ctx, s.Name, e.drover, "image", "load", "shop", image).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
	}
	if err := e.withManifests(ctx, "apply", e.wanted); err != nil {
		return err
	}
	if err := retry(ctx, e.ready); err != nil {
		return err
	}
	const often, rarely = 100 * time.Millisecond, 12 * time.Second
	e.writers = []*writer{
		newWriter(e.ground, e.pod(ctx, safePod), often), newWriter(e.ground, e.pod(ctx, plainPod), often), newWriter(e.ground, e.pod(ctx, sleepyPod), rarely),
	}
	return nil
}

// pod returns what a server knows of a pod, or zero.
func (e *edge) pod(ctx context.Context, name string) api.Pod {
	p, _ := e.Client(e.server()).GetPod(ctx, name)
	return p
}

// ready applies the shop again, since the last attempt may have failed. It fails unless all of it runs, with a current standby.
func (e *edge) ready(ctx context.Context) error {
	if err := e.withManifests(ctx, "apply --wait --timeout 20s", e.wanted); err != nil {
		return err
	}
	pods, err := e.Client(e.server()).ListPods(ctx, false)
	if err != nil || len(pods) != 3+e.wanted.replicas {
		return errors.Join(err, fmt.Errorf("there are %d pods", len(pods)))
	}
	for _, p := range pods {
		if e.hosts[p.Name] = p.Node; p.Phase != api.PodRunning && p.Phase != api.PodSleeping || !p.Ready() {
			return fmt.Errorf("pod %s is %s: %s", p.Name, p.Phase, p.Reason)
		}
		if s := p.Standby; p.Name == safePod && (time.Since(s.Taken) > 15*time.Second || s.Problem != "") {
			return fmt.Errorf("the standby of %s is from %s: %s", p.Name, s.Taken, s.Problem)
		}
	}
	return nil
}

// close removes all that the steps have made, and returns what stays.
func (e *edge) close(ctx context.Context) error {
	if err := e.withManifests(ctx, "delete", e.wanted); err != nil {
		return err
	}
	return retry(ctx, func(ctx context.Context) error {
		server := e.Client(e.server())
		volumes, err := server.ListVolumes(ctx)
		for _, v := range volumes {
			err = errors.Join(err, server.RemoveVolume(ctx, v.Name))
		}
		leaks, lookErr := e.leaks(ctx)
		if err = errors.Join(err, lookErr, e.removeCopies(ctx)); err == nil && len(leaks) > 0 {
			err = errors.New(strings.Join(leaks, ", "))
		}
		return err
	})
}

// watchCopies looks for two running pods of one name, also if one has replaced the other.
func (e *edge) watchCopies(ctx context.Context) {
	names := map[string]string{} // by UID
	for task.Pause(ctx, 5*glance) == nil {
		groups, _ := filepath.Glob(e.freezer + "/drover-lab-" + e.Name() + "/*/pods/*/cgroup.procs")
		places, uids := map[string]int{}, map[string]bool{}
		for _, group := range groups {
			dir := filepath.Dir(group)
			uid := filepath.Base(dir)
			if names[uid] == "" {
				names[uid] = e.nameOf(filepath.Base(filepath.Join(dir, "../..")), uid)
			}
			uids[uid] = true
			places[names[uid]]++
		}
		look := func(name string) (sites []string) {
			for _, uid := range slices.Sorted(maps.Keys(uids)) {
				if names[uid] == name {
					sites = append(sites, e.running(uid)...)
				}
			}
			return sites
		}
		for name, n := range places {
			if n < 2 || name == "" {
				continue
			}
			if sites := look(name); len(sites) > 1 && slices.Equal(sites, look(name)) { // one look takes a moment
				e.found(&e.report.TwoRunning, "two copies", fmt.Errorf("%s runs on %s", name, strings.Join(sites, " and ")))
				return
			}
		}
	}
}

// nameOf reads a pod's name from a site's disk, or returns "".
func (e *edge) nameOf(site, uid string) string {
	path, _ := e.Path(site, "/var/lib/drover/runtime/pods/"+uid+"/spec.json")
	text, _ := os.ReadFile(path)
	var spec struct{ Name string }
	_ = json.Unmarshal(text, &spec) // the next look tries again
	return spec.Name
}
