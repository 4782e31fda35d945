//go:build root

package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/lab"
)

// dayApp has a Deployment that prints its release and COLOUR, a pod on its own, and one that fails in its first run.
const dayApp = `
apiVersion: v1
kind: ConfigMap
metadata: {name: settings, labels: {app: web}}
data: {COLOUR: red, ca.crt: text}
---
apiVersion: v1
kind: Service
metadata: {name: web, labels: {app: web}}
spec: {selector: {app: web}, ports: [{name: hello, port: 6379, targetPort: main}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {app: web}}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - name: main
        image: nginx
        command: [sh, -c, 'echo release-1 $COLOUR; exec perl -MIO::Socket -e "$0"']
        args: ['$SIG{PIPE} = "IGNORE"; $s = IO::Socket::INET->new(LocalPort => 6379, Listen => 9); while (1) { $c = $s->accept or next; print $c "hello"; close $c }']
        env: [{name: COLOUR, valueFrom: {configMapKeyRef: {name: settings, key: COLOUR}}}]
        ports: [{name: main, containerPort: 6379}]
        readinessProbe: {tcpSocket: {port: 6379}, periodSeconds: 1}
---
apiVersion: v1
kind: Pod
metadata: {name: solo, labels: {app: solo}}
spec:
  nodeName: ams
  terminationGracePeriodSeconds: 0
  containers:
  - {name: main, image: nginx, command: [sh, -c, 'echo started; exec sleep 1d']}
  - {name: redis, image: redis, command: [redis-server, --save, "", --protected-mode, "no"]}
---
apiVersion: v1
kind: Pod
metadata: {name: crash}
spec:
  nodeName: ams
  terminationGracePeriodSeconds: 0
  volumes: [{name: v, emptyDir: {}}]
  containers:
  - name: main
    image: nginx
    command: [sh, -c, 'test -e /v/ran || { : >/v/ran; echo first run; exit 1; }; echo second run; exec sleep 1d']
    volumeMounts: [{name: v, mountPath: /v}]
---
apiVersion: v1
kind: Service
metadata: {name: crash}
spec: {ports: [{port: 80}]}
`

// operator types commands in a directory that has app.yaml.
type operator struct {
	*mesh
	t   *testing.T
	dir string
}

func newOperator(t *testing.T, name string) operator {
	o := operator{ownLab(t, lab.Options{Name: name, Sites: 3, Drills: true}), t, t.TempDir()}
	require.NoError(t, o.load(t.Context(), "ams", "nginx", images["nginx"]))
	o.write("app.yaml", dayApp)
	o.does("apply -f app.yaml --wait")
	eventually(t, "the second run", func() error { return o.prints("logs crash", "first run\nsecond run") })
	return o
}

func (o operator) write(name, text string) {
	require.NoError(o.t, os.MkdirAll(filepath.Dir(filepath.Join(o.dir, name)), 0o700))
	require.NoError(o.t, os.WriteFile(filepath.Join(o.dir, name), []byte(text), 0o600))
}

// does returns both outputs of a command that must succeed.
func (o operator) does(command string) string {
	o.t.Helper()
	return o.inSite(o.t, "ams", "cd "+o.dir+"; out=$(drover "+command+` 2>&1) || { echo "$out" >&2; exit 1; }; echo "$out"`)
}

func (o operator) fails(command string) string {
	o.t.Helper()
	return o.inSite(o.t, "ams", "cd "+o.dir+"; if drover "+command+" 2>&1; then exit 1; fi")
}

func (o operator) prints(command, want string) error {
	if got := o.does(command); got != want {
		return fmt.Errorf("drover %s prints %q", command, got)
	}
	return nil
}

func (o operator) requireServing(want string) {
	o.t.Helper()
	o.does("rollout status deployment/web --timeout 2m")
	assert.Regexp(o.t, `^(\[web-\w+-\d+\] `+want+`\n?){2}$`, o.does("logs deployment/web"))
}

// start runs a command until the test ends, and returns a function that waits for a text in its output.
func (o operator) start(site, command string) (await func(want string) string) {
	ctx, cancel := context.WithCancel(o.t.Context())
	output, err := os.CreateTemp(o.dir, "output")
	require.NoError(o.t, err)
	cmd := o.Exec(ctx, site, "/bin/sh", "-c", "exec "+executable+" "+command)
	cmd.Stdout, cmd.Stderr = output, output
	require.NoError(o.t, errors.Join(cmd.Start(), output.Close()))
	o.t.Cleanup(func() { cancel(); _ = cmd.Wait() })
	return func(want string) (got string) {
		o.t.Helper()
		eventually(o.t, "drover "+command, func() error {
			text, err := os.ReadFile(output.Name())
			if got = string(text); !strings.Contains(got, want) {
				return errors.Join(err, fmt.Errorf("no %q in %q", want, got))
			}
			return nil
		})
		return got
	}
}

func TestTheSecondDay(t *testing.T) {
	o := newOperator(t, secondDayName)
	pods := strings.Fields(o.does("get pods -l app=web -o name"))
	require.Len(t, pods, 2)

	t.Log("one way to name things")
	assert.Equal(t, strings.Join(append(pods, "service/web", "deployment/web"), "\n"), o.does("get all -l app=web -o name"))
	assert.Regexp(t, `(?s)^NAME .*\nservice/web .*\n\nNAME .*\nconfigmap/settings `, o.does("get svc/web cm/settings"))
	assert.Equal(t, "ams Running", o.does("get pod solo -o jsonpath='{.spec.nodeName} {.status.phase}'"))
	assert.Equal(t, "pod/crash", o.does("get pods --sort-by '.status.containerStatuses[0].restartCount' -o name | tail -1"))
	assert.Equal(t, "No resources found.", o.does("get all -n shop"))
	o.write("twin.yaml", "{apiVersion: v1, kind: Pod, metadata: {name: twin, namespace: shop, labels: {app: twin}}, spec: {nodeName: nowhere, containers: [{name: main, image: redis}]}}")
	o.does("apply -f twin.yaml")
	assert.Contains(t, o.does("get pods -l app=twin"), "twin.shop")
	assert.Contains(t, o.does("get pods -l app=twin -o name"), "No resources found in namespace default")
	assert.Contains(t, o.fails("delete pod/twin.shop -n default"), "is in namespace shop")
	assert.Equal(t, "twin.shop is removed", o.does("get pods -A -l app=twin -o name | xargs drover delete"))
	assert.Regexp(t, `(?s)Name: +web-.*Name: +web-`, o.does("describe pods -l app=web"))
	assert.Regexp(t, `(?s)Ready: +2/2.*Image: +nginx.*`+pods[1][len("pod/"):]+`.*Applied +ams +created on request at ams`, o.does("describe deploy web"))
	assert.Equal(t, "red", o.does("exec deploy web -- printenv COLOUR"))
	assert.Equal(t, "red", o.does("exec -l app=web -- printenv COLOUR"))
	assert.Equal(t, 3, strings.Count(o.does("top deploy/web")+"\n", "\n"))
	assert.Contains(t, o.fails("checkpoint create deploy/web"), "stands for 2 pods")
	assert.Contains(t, o.does("checkpoint create -l app=solo"), "solo was paused")
	assert.Contains(t, o.fails("logs -l app=web -n shop"), "no pods match in namespace shop")
	assert.Contains(t, o.fails("logs solo --previous"), "no earlier run")
	assert.Contains(t, o.does("drill run moves --pod deploy/web --dry-run"), "on pod "+pods[0][len("pod/"):])
	o.does("migrate pod/crash --to fra")
	assert.Equal(t, "first run", o.does("logs crash --previous"))
	assert.Equal(t, "[crash] first run", o.does("logs crash solo --previous"))
	o.does("migrate deployment web --to nyc")
	assert.Equal(t, "nyc nyc", o.does("get pods -l app=web -o jsonpath='{.items[*].spec.nodeName}'"))

	t.Log("new settings, and a restart")
	watch := o.start("fra", "get pods -l app=web -w")
	watch(pods[1][len("pod/"):])
	assert.Contains(t, o.fails("create configmap settings --from-literal COLOUR=blue"), "exists already")
	assert.Regexp(t, `ConfigMap settings: the old values stay in .* web-.*, web-.*: drover rollout restart deployment/web`,
		o.does("create configmap settings --from-literal COLOUR=blue --dry-run=client -o yaml | drover apply -f -"))
	o.requireServing("release-1 red")
	o.does("rollout restart deploy/web")
	o.requireServing("release-1 blue")
	watch("Deleted")

	t.Log("a bad release, and the way back")
	o.write("bad.yaml", strings.NewReplacer("release-1", "release-2", "exec perl", "exit 1; :", "red,", "blue,").Replace(dayApp))
	o.does("apply -f bad.yaml")
	assert.Contains(t, o.fails("rollout status deploy/web --timeout 3s"), "not ready after 3s")
	assert.Regexp(t, `web +2 +nginx .*\n.*web +3 \(current\)`, o.does("rollout history deploy/web"))
	assert.Equal(t, "deployment/web rolled back", o.does("rollout undo deploy/web"))
	o.requireServing("release-1 blue")
	o.does("scale deploy web --replicas 1")
	eventually(t, "the events", func() error {
		return o.prints("events deploy/web -o jsonpath='{.events[?(@.kind==\"deployment\")].reason}'", "Applied Restarted Applied RolledBack Scaled")
	})
	assert.Contains(t, o.does("events deploy/web"), "Removing")
	assert.NotContains(t, o.does("events -n shop"), "web")

	t.Log("pruning, and a file with an Ingress")
	o.does("create secret generic login --from-literal user=shop")
	o.write("less.yaml", strings.Split(dayApp, "apiVersion: v1\nkind: Pod")[0]+"{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web}}")
	assert.Regexp(t, `(?s)https\.md.*--skip-unsupported`, o.fails("apply -f less.yaml"))
	assert.Contains(t, o.does("apply -f less.yaml --skip-unsupported --prune --all --dry-run"), "pod/crash pruned (dry run)")
	assert.NotContains(t, o.does("apply -f less.yaml --skip-unsupported --prune -l app=solo"), "crash")
	assert.Equal(t, "pod/crash", o.does("get pods -l app!=web -o name"))
	assert.Equal(t, 2, strings.Count(o.does("apply -f less.yaml --skip-unsupported --prune --all"), "pruned"))
	o.does("delete all -l app=web")
	assert.Equal(t, "configmap/settings\nsecret/login", o.does("get svc,deploy,cm,secrets -o name"))
}

// Each form works, or its error names drover's way.
func TestFormsOfKubectlsQuickReference(t *testing.T) {
	o := newOperator(t, formsName)
	o.write("more/spare.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: spare}}")
	forms, err := os.ReadFile("testdata/kubectl-forms.txt")
	require.NoError(t, err)
	for line := range strings.Lines(string(forms)) {
		switch command, advice, _ := strings.Cut(strings.TrimSpace(line), " => "); {
		case strings.HasPrefix(line, "#"):
		case advice != "":
			assert.Contains(t, o.fails(command), advice)
		case strings.HasPrefix(command, "port-forward"), strings.HasPrefix(command, "logs -f"): // they go on until interrupted
			t.Run("", func(t *testing.T) {
				want := map[bool]string{false: "started", true: "release-1"}[strings.Contains(command, "web")]
				operator{o.mesh, t, o.dir}.start("ams", command)(map[bool]string{false: want, true: "Forwarding from 127.0.0.1:"}[command[0] == 'p'])
			})
		default:
			o.does(command)
		}
	}
}

// The leader's agent dies just before a run is due.
func TestCronJobRunsOnceThroughAnElection(t *testing.T) {
	m := ownLab(t, lab.Options{Name: cronName, Sites: 3})
	status, err := m.clients["ams"].GetStatus(t.Context())
	require.NoError(t, err)
	site := map[bool]string{true: "fra", false: "ams"}[status.Leader == "ams"]
	name := strings.Repeat("n", 52)
	m.inSite(t, site, fmt.Sprintf(`drover apply -n shop -f - <<EOF
apiVersion: batch/v1
kind: CronJob
metadata: {name: %s}
spec:
  schedule: "* * * * *"
  timeZone: Asia/Kolkata
  successfulJobsHistoryLimit: 100
  jobTemplate: {spec: {template: {spec: {nodeName: %s, restartPolicy: Never, containers: [{name: main, image: redis, command: [redis-server, --version]}]}}}}
EOF`, name, site))
	due := time.Now().Add(2 * time.Second).Truncate(time.Minute).Add(time.Minute)
	<-time.After(time.Until(due.Add(-time.Second)))
	m.kill(t, status.Leader)

	job := fmt.Sprintf("job/%s-%d.shop", name, due.Unix()/60)
	eventually(t, "the run", func() error {
		if out, errs, _ := m.drover(t, site, "get", job, "-o", "jsonpath={.status.succeeded}"); out != "1" {
			return errors.New(out + errs)
		}
		return nil
	})
	assert.Equal(t, 1, strings.Count(m.do(t, site, "logs", job), "Redis server"))
	assert.Regexp(t, `\* \* \* \* \* +Asia/Kolkata`, m.do(t, site, "get", "cj"))
	m.do(t, site, "create", "job", "now", "--from", "cronjob/"+name+".shop")
	m.do(t, site, "delete", "cronjob", name, "-n", "shop")
	assert.Equal(t, "job/now.shop\n", m.do(t, site, "get", "jobs", "-A", "-o", "name"))
}
