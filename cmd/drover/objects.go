package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/state"
)

// objectKind is a kind that get and delete know. Pods have commands of their own.
type objectKind struct {
	name    string
	aliases []string // the plural, then kubectl's abbreviation
}

func objectKinds() []objectKind {
	return []objectKind{
		{"Deployment", []string{"deployments", "deploy"}}, {"StatefulSet", []string{"statefulsets", "sts"}},
		{"DaemonSet", []string{"daemonsets", "ds"}}, {"Job", []string{"jobs"}},
		{"ConfigMap", []string{"configmaps", "cm"}}, {"Secret", []string{"secrets"}},
		{"PersistentVolumeClaim", []string{"persistentvolumeclaims", "pvc"}},
		{"Service", []string{"services", "svc"}}, {"NetworkPolicy", []string{"networkpolicies", "netpol"}},
		{"PodDisruptionBudget", []string{"poddisruptionbudgets", "pdb"}}, {"Namespace", []string{"namespaces", "ns"}},
	}
}

func hasPods(kind string) bool {
	return slices.Contains([]string{"Pod", "Deployment", "StatefulSet", "DaemonSet", "Job"}, kind)
}

// addObjectKinds adds "get KIND", "delete KIND NAME" and "delete -f".
func (c *cli) addObjectKinds(get, remove *cobra.Command) {
	var input manifestFlags
	var ignoreMissing bool
	deleteFlags := func(cmd *cobra.Command) {
		cmd.Flags().BoolVar(&ignoreMissing, "ignore-not-found", false, "succeed if an object does not exist")
		c.addNamespaceFlag(cmd)
	}
	for _, kind := range objectKinds() {
		word := strings.ToLower(kind.name)
		list := &cobra.Command{
			Use: word + " [NAME]", Aliases: kind.aliases, Args: argCount(0, 1),
			Short: "List " + kind.name + " objects, or show one", Example: "  drover get " + word,
			RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
				return c.getObjects(ctx, client, kind.name, strings.Join(args, ""))
			}),
		}
		c.addNamespaceFilter(list)
		get.AddCommand(list)
		del := &cobra.Command{
			Use: word + " NAME...", Aliases: kind.aliases, Args: argCount(1, unlimited),
			Short: "Delete " + kind.name + " objects", Example: "  drover delete " + word + " NAME",
			RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
				var refs []*droverv1.ObjectRef
				for _, name := range args {
					refs = append(refs, &droverv1.ObjectRef{Kind: kind.name, Namespace: c.namespace, Name: name})
				}
				return c.deleteObjects(ctx, client, refs, func(string) bool { return ignoreMissing })
			}),
		}
		deleteFlags(del)
		remove.AddCommand(del)
	}

	input.addTo(remove)
	deleteFlags(remove)
	remove.Example = "  drover delete -f shop.yaml\n  drover delete deployment web -n shop"
	byName, byFile := remove.RunE, c.query(func(ctx context.Context, client *api.Client, _ []string) error {
		set, _, err := c.readManifests(input)
		if err != nil {
			return err
		}
		return c.deleteObjects(ctx, client, refsOf(set), func(kind string) bool {
			return ignoreMissing || kind == "Namespace" || kind == "PodDisruptionBudget" // apply may have ignored them
		})
	})
	remove.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(input.paths) == 0:
			return byName(cmd, args)
		case len(args) > 0:
			return badUsage(cmd, errors.New("give either a name or -f, not both"))
		}
		return byFile(cmd, args)
	}
}

func (c *cli) deleteObjects(ctx context.Context, client *api.Client, refs []*droverv1.ObjectRef, mayLack func(kind string) bool) error {
	resp, err := client.DeleteObjects(ctx, &droverv1.DeleteObjectsRequest{Objects: refs})
	if err != nil {
		return err
	}
	var notices, missing []string
	var deleted []*droverv1.ObjectChange
	for _, change := range resp.GetChanges() {
		ref := change.GetObject()
		name := state.QualifiedName(ref.GetNamespace(), ref.GetName())
		if ref.GetKind() == "Pod" && change.GetAction() == api.ObjectNotFound { // pod run creates no object
			if err := removeUnappliedPod(ctx, client, change); err != nil {
				return err
			}
		}
		if change.GetAction() == api.ObjectNotFound {
			if !mayLack(ref.GetKind()) {
				missing = append(missing, objectName(ref))
			}
			continue
		}
		deleted = append(deleted, change)
		if ref.GetKind() == "Namespace" {
			notices = append(notices, fmt.Sprintf("deleting namespace %s deletes no object in it, and it keeps its labels while it has pods or workloads", ref.GetName()))
		}
		if ref.GetKind() == "PersistentVolumeClaim" {
			notices = append(notices, fmt.Sprintf("if a pod has used claim %s, its data is kept until you run drover volume rm %[1]s", name))
		}
	}
	if err := c.printChanges(deleted, notices, ""); err != nil || len(missing) == 0 {
		return err
	}
	return api.Errorf(api.NotFound, "", "not found: %s", strings.Join(missing, ", "))
}

// removeUnappliedPod removes the pod that change names, if it exists, and updates the action.
func removeUnappliedPod(ctx context.Context, client *api.Client, change *droverv1.ObjectChange) error {
	ref := change.GetObject()
	p, err := client.GetPod(ctx, state.QualifiedName(ref.GetNamespace(), ref.GetName()))
	if err == nil && inNamespace(p, ref.GetNamespace()) {
		change.Action = api.ObjectDeleted
		err = client.RemovePod(ctx, p.Name)
	}
	if err != nil && api.AsError(err).Code != api.NotFound {
		return err
	}
	return nil
}

func (c *cli) getObjects(ctx context.Context, client *api.Client, kind, name string) error {
	resp, err := client.ListObjects(ctx, &droverv1.ListObjectsRequest{
		Filter: &droverv1.ObjectRef{Kind: kind, Namespace: c.namespace, Name: name}, Manifests: c.structured(),
	})
	if err != nil {
		return err
	}
	if !c.structured() {
		return c.objectTable(c.out, kind, resp.GetObjects())
	}
	items := []map[string]json.RawMessage{}
	for _, o := range resp.GetObjects() {
		var item map[string]json.RawMessage
		if err := json.Unmarshal(o.GetManifest(), &item); err != nil {
			return fmt.Errorf("reading the manifest of %s: %w", objectName(o.GetObject()), err)
		}
		if o.GetStatus() != nil {
			if item["status"], err = json.Marshal(kubernetesStatus(kind, o.GetStatus())); err != nil {
				return err
			}
		}
		items = append(items, item)
	}
	if name != "" && len(items) == 1 {
		return ui.Encode(c.out, c.output, items[0])
	}
	return ui.Encode(c.out, c.output, map[string]any{"apiVersion": "v1", "kind": "List", "items": items})
}

// kubernetesStatus returns a workload's counts under Kubernetes' names, so that the output is a valid manifest.
func kubernetesStatus(kind string, s *droverv1.ObjectStatus) any {
	switch kind {
	case "Namespace":
		return map[string]string{"phase": s.GetPhase()}
	case "PodDisruptionBudget":
		return map[string]int64{"currentHealthy": s.GetReady(), "desiredHealthy": s.GetDesired(), "disruptionsAllowed": max(0, s.GetReady()-s.GetDesired())}
	case "Job":
		return map[string]int64{"succeeded": s.GetSucceeded(), "failed": s.GetFailed()}
	case "DaemonSet":
		return map[string]int64{"desiredNumberScheduled": s.GetDesired(), "numberReady": s.GetReady(), "updatedNumberScheduled": s.GetUpdated()}
	}
	return map[string]int64{"readyReplicas": s.GetReady(), "updatedReplicas": s.GetUpdated()}
}

func (c *cli) objectTable(w io.Writer, kind string, objects []*droverv1.StoredObject) error {
	columns := func(o *droverv1.StoredObject) (headings, cells []string) {
		s, age := o.GetStatus(), ui.Age(c.now(), o.GetCreated().AsTime())
		switch {
		case kind == "Job":
			return []string{"COMPLETIONS", "FAILED", "STATUS", "AGE", "REASON"},
				[]string{fmt.Sprintf("%d/%d", s.GetSucceeded(), s.GetDesired()), fmt.Sprint(s.GetFailed()), s.GetPhase(), age, s.GetReason()}
		case hasPods(kind):
			return []string{"READY", "UP-TO-DATE", "STATUS", "AGE", "REASON"},
				[]string{fmt.Sprintf("%d/%d", s.GetReady(), s.GetDesired()), fmt.Sprint(s.GetUpdated()), s.GetPhase(), age, s.GetReason()}
		case kind == "Service":
			s := o.GetService()
			external := s.GetExternal()
			if external == "" && s.GetType() == "LoadBalancer" {
				external = "<pending>"
			}
			return []string{"TYPE", "CLUSTER-IP", "EXTERNAL-IP", "PORTS", "ENDPOINTS", "AGE", "REASON"},
				[]string{s.GetType(), s.GetClusterIp(), external, strings.Join(s.GetPorts(), ","), fmt.Sprint(s.GetEndpoints()), age, s.GetReason()}
		case kind == "NetworkPolicy":
			p := o.GetPolicy()
			return []string{"POD-SELECTOR", "PODS", "AGE", "REASON"}, []string{p.GetPodSelector(), fmt.Sprint(p.GetPods()), age, p.GetReason()}
		case kind == "PodDisruptionBudget":
			return []string{"READY", "NEEDED", "ALLOWED-DISRUPTIONS", "AGE"},
				[]string{fmt.Sprint(s.GetReady()), fmt.Sprint(s.GetDesired()), fmt.Sprint(max(0, s.GetReady()-s.GetDesired())), age}
		case kind == "Namespace":
			return []string{"STATUS", "AGE"}, []string{s.GetPhase(), age}
		case kind == "ConfigMap" || kind == "Secret":
			return []string{"AGE", "KEYS"}, []string{age, strings.Join(o.GetKeys(), ",")}
		}
		return []string{"AGE"}, []string{age}
	}
	var rows [][]string
	first := 0
	if kind == "Namespace" {
		first = 1
	}
	for _, o := range objects {
		_, cells := columns(o)
		rows = append(rows, append([]string{o.GetObject().GetNamespace(), o.GetObject().GetName()}, cells...)[first:])
	}
	headings, _ := columns(nil)
	return ui.Table(w, append([]string{"NAMESPACE", "NAME"}, headings...)[first:], rows)
}

func (c *cli) scaleCommand() *cobra.Command {
	var replicas int32
	var wait waitFlags
	cmd := &cobra.Command{
		Use:   "scale KIND/NAME --replicas N",
		Short: "Set the number of pods of a Deployment or StatefulSet",
		Long: `Sets the number of pods of a Deployment or StatefulSet. A later drover apply keeps that number, unless the manifest sets
spec.replicas.`,
		Example: "  drover scale deployment/web --replicas 5\n  drover scale sts db --replicas 3 -n shop --wait",
		Args:    argCount(1, 2),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			word, name, _ := strings.Cut(strings.Join(args, "/"), "/")
			ref := &droverv1.ObjectRef{Namespace: c.namespace, Name: name}
			for _, kind := range objectKinds() {
				if strings.EqualFold(word, kind.name) || slices.Contains(kind.aliases, word) {
					ref.Kind = kind.name
				}
			}
			if ref.GetKind() == "" || name == "" {
				return usageError{fmt.Errorf("%q is not a workload", strings.Join(args, " ")), "give deployment/NAME or statefulset/NAME"}
			}
			resp, err := client.ScaleObject(ctx, &droverv1.ScaleObjectRequest{Object: ref, Replicas: replicas})
			if err != nil {
				return err
			}
			if err := c.printChanges([]*droverv1.ObjectChange{resp.GetChange()}, nil, ""); err != nil {
				return err
			}
			return c.waitFor(ctx, client, wait, []*droverv1.ObjectRef{resp.GetChange().GetObject()})
		}),
	}
	cmd.Flags().Int32Var(&replicas, "replicas", 0, "`number` of pods")
	_ = cmd.MarkFlagRequired("replicas") // fails only if the flag is undefined
	wait.addTo(cmd)
	c.addNamespaceFlag(cmd)
	return cmd
}
