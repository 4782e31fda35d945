package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/tools/txtar"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
)

// The test module's API, as the text of a descriptor. plant turns it into what protoc-gen-go generates.
const (
	protoFile = "agent/api/pods.txtpb"
	protoText = `package: "drover.v1"
message_type {name: "Pod"
  field {name: "name" json_name: "name" number: 1 type: TYPE_STRING}
  field {name: "epoch" json_name: "epoch" number: 2 type: TYPE_UINT64}}
enum_type {name: "Phase" value {name: "RUNNING" number: 0}}
service {name: "Pods"
  method {name: "Get" input_type: ".drover.v1.Pod" output_type: ".drover.v1.Pod"}
  method {name: "Logs" input_type: ".drover.v1.Pod" output_type: ".drover.v1.Pod" server_streaming: true}}`
	mainFile  = "cmd/drover/main.go"
	stateFile = "state/state.go"

	pluginFile   = "cmd/kubectl-drover/main.go"
	crdFile      = chartDir + "/templates/migration.yaml"
	schemaFile   = chartDir + "/values.schema.json"
	metricsFile  = "agent/internal/metrics/metrics.go"
	scenarioFile = "internal/drill/scenario/scenario.go"
)

// edit replaces text in a file of the test module. With an empty old it writes the whole file.
type edit struct{ file, old, new string }

// plant writes the module of testdata/tree.txtar with the edits, and returns its directory.
func plant(t *testing.T, edits ...edit) string {
	t.Helper()
	archive, err := txtar.ParseFile("testdata/tree.txtar")
	require.NoError(t, err)
	files := map[string]string{protoFile: protoText}
	for _, f := range archive.Files {
		files[f.Name] = string(f.Data)
	}
	for _, name := range []string{"go.mod", "go.sum"} {
		text, err := os.ReadFile(filepath.Join("../..", name))
		require.NoError(t, err)
		files[name] = string(text)
	}
	for _, e := range edits {
		if e.old == "" {
			files[e.file] = e.new
			continue
		}
		require.Contains(t, files[e.file], e.old)
		files[e.file] = strings.ReplaceAll(files[e.file], e.old, e.new)
	}
	var descriptor descriptorpb.FileDescriptorProto
	require.NoError(t, prototext.Unmarshal([]byte(files[protoFile]), &descriptor))
	raw, err := proto.Marshal(&descriptor)
	require.NoError(t, err)
	files["agent/api/pods.pb.go"] = fmt.Sprintf("package api\n\nconst file_pods_proto_rawDesc = %q\n", raw)

	dir := t.TempDir()
	for name, text := range files {
		if text != "" {
			require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
		}
	}
	return dir
}

// breaks are incompatible edits, each with the line that reports it.
var breaks = []struct {
	name   string
	edit   edit
	report string
}{
	{"package removed", edit{"volumes/volumes.go", "", ""}, "go.txtar: volumes: package removed"},
	{"method removed", edit{stateFile, "Owner()", "owner()"}, "go.txtar: state: (*Pod).Owner: removed"},
	{"signature changed", edit{stateFile, "Open(dir string)", "Open(dir string, mode int)"}, "go.txtar: state: Open: changed from func(string) Store to func(string, int) Store"},
	{"interface grown", edit{stateFile, "Get(name string) Pod", "Get(name string) Pod; Close()"}, "go.txtar: state: Store.Close: added"},
	{"constant changed", edit{stateFile, `"Running"`, `"Up"`}, `go.txtar: state: Phase: value changed from "Running" to "Up"`},
	{"struct not comparable", edit{stateFile, "secret  int", "secret []int"}, "go.txtar: state: Pod: old is comparable, new is not"},
	{"command renamed", edit{mainFile, `Use: "stop"`, `Use: "halt"`}, "commands.txt: gone or changed: drover pod stop"},
	{"hidden command renamed", edit{mainFile, `"fence"`, `"guard"`}, "commands.txt: gone or changed: drover fence"},
	{"alias removed", edit{mainFile, `{"describe"}`, `{}`}, "commands.txt: gone or changed: drover pod describe"},
	{"flag renamed", edit{mainFile, `"follow"`, `"watch"`}, "commands.txt: gone or changed: drover pod get --follow switch"},
	{"shorthand changed", edit{mainFile, `"to", "t"`, `"to", "n"`}, "commands.txt: gone or changed: drover pod get -t is --to"},
	{"flag type changed", edit{mainFile, `Int("tail"`, `Duration("tail"`}, "commands.txt: gone or changed: drover pod get --tail integer"},
	{"flag default changed", edit{mainFile, "time.Minute", "time.Hour"}, "commands.txt: gone or changed: drover pod get --timeout duration = 1m0s"},
	{"JSON field renamed", edit{stateFile, `json:"name"`, `json:"pod"`}, "output.txt: gone or changed: drover pod get: .name string"},
	{"JSON type changed", edit{stateFile, `json:"epoch"`, `json:"epoch,string"`}, "output.txt: gone or changed: drover pod get: .epoch integer"},
	{"JSON field now omitted", edit{stateFile, `json:"node"`, `json:"node,omitempty"`}, "output.txt: gone or changed: drover pod get: .node string"},
	{"JSON key lost by one of two commands", edit{mainFile, `removed("volume")`, `show(map[string]string{"name": ""})`}, "output.txt: gone or changed: drover prune: .removed boolean"},
	{"exit code changed", edit{mainFile, "exitUnavailable = 4", "exitUnavailable = 7"}, "exit-codes.txt: gone or changed: no agent at the socket: 4"},
	{"config field renamed", edit{"configs/configs.go", `yaml:"node"`, `yaml:"name"`}, "config.txt: gone or changed: .node string"},
	{"config type changed", edit{"configs/configs.go", "VNI uint32", "VNI string"}, "config.txt: gone or changed: .overlay.vni integer"},
	{"API method renamed", edit{protoFile, `"Get"`, `"Read"`}, "api.txt: gone or changed: /drover.v1.Pods/Get (drover.v1.Pod) returns (drover.v1.Pod)"},
	{"API stream now unary", edit{protoFile, "server_streaming: true", ""}, "api.txt: gone or changed: /drover.v1.Pods/Logs (drover.v1.Pod) returns (stream drover.v1.Pod)"},
	{"API field renumbered", edit{protoFile, "number: 2", "number: 3"}, "api.txt: gone or changed: drover.v1.Pod: uint64 epoch = 2, JSON epoch"},
	{"API enum value renamed", edit{protoFile, "RUNNING", "UP"}, "api.txt: gone or changed: drover.v1.Phase: RUNNING = 0"},
	{"plugin command renamed", edit{pluginFile, `"cancel"`, `"abort"`}, "commands.txt: gone or changed: kubectl drover cancel"},
	{"plugin flag renamed", edit{pluginFile, `"dry-run"`, `"check"`}, "commands.txt: gone or changed: kubectl drover migrate --dry-run switch"},
	{"plugin JSON field renamed", edit{pluginFile, `"phase"`, `"state"`}, "output.txt: gone or changed: kubectl drover migrate: .phase string"},
	{"plugin exit code changed", edit{pluginFile, "Exit(2)", "Exit(1)"}, "exit-codes.txt: gone or changed: kubectl drover: unknown flag: 2"},
	{"resource scope changed", edit{crdFile, "Namespaced", "Cluster"}, "resources.txt: gone or changed: Migration/v1 is migrations.drover.dev, Namespaced"},
	{"resource version not served", edit{crdFile, "v0, served: true", "v0, served: false"}, "resources.txt: gone or changed: Migration/v0 object"},
	{"subresource removed", edit{crdFile, "{status: {}}", "{}"}, "resources.txt: gone or changed: Migration/v1 has the subresource status"},
	{"resource field renamed", edit{crdFile, "dryRun:", "check:"}, "resources.txt: gone or changed: Migration/v1.dryRun boolean"},
	{"resource type changed", edit{crdFile, "items: {type: integer}", "items: {type: string}"}, "resources.txt: gone or changed: Migration/v1.rounds[] integer"},
	{"resource enum value removed", edit{crdFile, ", hybrid", ""}, `resources.txt: gone or changed: Migration/v1.mode allows "hybrid"`},
	{"resource enum imposed", edit{crdFile, "pod: {", "pod: {enum: [web], "}, "resources.txt: new restriction: Migration/v1.pod string requires a listed value"},
	{"resource field now required", edit{crdFile, "[pod]", "[pod, check]"}, "resources.txt: new restriction: Migration/v1 object requires .check"},
	{"chart value renamed", edit{schemaFile, `"labels"`, `"tags"`}, "chart.txt: gone or changed: .Values.labels.* string"},
	{"chart type changed", edit{schemaFile, `"integer"`, `"string"`}, "chart.txt: gone or changed: .Values.port integer"},
	{"chart default changed", edit{chartDir + "/values.yaml", "7400", "7401"}, "chart.txt: gone or changed: .Values.port = 7400"},
	{"annotation renamed", edit{"agent/pod/pod.go", `"failover"`, `"recovery"`}, "annotations.txt: gone or changed: drover.dev/failover"},
	{"annotation unused on hosts", edit{"agent/pod/pod.go", ", budgetKey}", "}"}, "annotations.txt: gone or changed: drover.dev/budget on hosts"},
	{"annotation unused on Kubernetes", edit{"internal/kube/kube.go", "{modeKey, ", "{"}, "annotations.txt: gone or changed: drover.dev/mode on Kubernetes"},
	{"metric renamed", edit{metricsFile, "drover_ready", "drover_up"}, "metrics.txt: gone or changed: drover_ready gauge"},
	{"metric type changed", edit{metricsFile, "NewCounterVec(prometheus.Counter", "NewGaugeVec(prometheus.Gauge"}, "metrics.txt: gone or changed: drover_moves_total counter"},
	{"metric label removed", edit{metricsFile, `, "phase"`, ""}, "metrics.txt: gone or changed: drover_pods has the label phase"},
	{"vector label renamed", edit{metricsFile, `"result"`, `"outcome"`}, "metrics.txt: gone or changed: drover_moves_total has the label result"},
	{"scenario removed", edit{"internal/drill/scenario/catalogue/drain.yaml", "", ""}, "drills.txt: gone or changed: scenario drain"},
	{"scenario field renamed", edit{scenarioFile, `yaml:"at"`, `yaml:"when"`}, "drills.txt: gone or changed: .at string"},
	{"action renamed", edit{scenarioFile, `"failover"`, `"isolate"`}, "drills.txt: gone or changed: .failover object"},
	{"fault kind removed", edit{scenarioFile, `, "panic": {}`, ""}, "drills.txt: gone or changed: kind panic"},
	{"fault parameter removed", edit{scenarioFile, `{"process"}`, "{}"}, "drills.txt: gone or changed: kind kill takes process"},
	{"point removed", edit{scenarioFile, `, "target.gate"`, ""}, "drills.txt: gone or changed: point target.gate"},
	{"node selector renamed", edit{scenarioFile, `"leader"`, `"head"`}, "drills.txt: gone or changed: word leader"},
}

// harmless are additions, and changes that no user can see.
var harmless = []edit{
	{stateFile, "secret  int", "hidden bool\n\tSite string `json:\"site\"`"},
	{stateFile, `"reason,omitempty"`, `"reason"`},
	{"events/events.go", "", "package events\n\nfunc Watch() {}\n"},
	{"configs/configs.go", "Overlay struct", "Zone string `yaml:\"zone\"`\n\tOverlay struct"},
	{protoFile, `{name: "Pod"`, `{name: "Pod" field {name: "site" number: 9 type: TYPE_STRING}`},
	{mainFile, "`number` of lines", "print the last `N` lines"},
	{mainFile, "Show a pod", "Print one pod"},
	{mainFile, `Use: "rm",`, `Use: "delete", Aliases: []string{"rm"},`},
	{mainFile, `get.Flags().Bool(`, `get.Flags().Bool("all", false, "new")` + "\n\troot.PersistentFlags().Bool("},
	{crdFile, "[pod]", "[]"},
	{crdFile, "hybrid]}", "hybrid, cold]}\n            target: {type: object, required: [node]}"},
	{metricsFile, `"Pods.", "phase"`, `"Pods by phase.", "phase", "site"`},
	{scenarioFile, `"target.gate"`, `"target.gate", "target.resume"`},
	// The code that prints moves to another package and gets another name.
	{"cmd/internal/ui/ui.go", "", "package ui\n\nfunc Show(v any) error { return nil }\n\n" +
		"type gone struct {\nName string `json:\"name\"`\nRemoved bool `json:\"removed\"`\n}\n\nfunc Gone(name string) error { return Show(gone{}) }\n"},
	{mainFile, "return removed(", "return ui.Gone("},
	{mainFile, `"github.com/spf13/cobra"`, `"github.com/spf13/cobra"` + "\n\t\"github.com/drover-mesh/drover/cmd/internal/ui\""},
}

func TestCheck(t *testing.T) {
	baseline := []string{t.TempDir()}
	require.NoError(t, run(plant(t), true, baseline, os.Stderr))

	t.Run("additions and moves pass", func(t *testing.T) {
		var report strings.Builder
		err := run(plant(t, harmless...), false, baseline, &report)
		require.NoError(t, err, report.String())
	})

	// One tree has all the breaks, since each tree takes a build.
	t.Run("breaks fail", func(t *testing.T) {
		var edits []edit
		for _, b := range breaks {
			edits = append(edits, b.edit)
		}
		var report strings.Builder
		require.ErrorContains(t, run(plant(t, edits...), false, baseline, &report), "restore it")
		lines := strings.Split(report.String(), "\n")
		for _, b := range breaks {
			assert.Contains(t, lines, b.report, b.name)
		}
		assert.NotContains(t, report.String(), "drover pod rm", "nothing of it has changed")
	})
}

func FuzzParseHelp(f *testing.F) {
	f.Add("Show\n\nUsage:\n  drover pod get POD [flags]\n\nAliases:\n  get, describe\n\nAvailable Commands:\n  ls   List\n\n" +
		"Flags:\n  -t, --to node or site   where (default \"fra\")\n      --follow   keep printing\n")
	f.Fuzz(func(t *testing.T, text string) {
		c := parseHelp(text)
		require.Len(t, c.spellings(), 1+len(c.aliases))
		for _, flag := range c.flags {
			require.Contains(t, text, flag.name)
		}
	})
}
