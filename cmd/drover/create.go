package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"strings"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/internal/manifest/generate"
	"github.com/drover-mesh/drover/internal/resource"
)

func (c *cli) createCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create a Secret or a ConfigMap from values and files, or run a CronJob now",
		Long: `Creates an object without a manifest. It fails if the object exists. To change one, pass the output of
--dry-run=client -o yaml to drover apply -f -. Other kinds need a manifest.`,
	}
	secret := &cobra.Command{Use: "secret", Short: "Create a Secret"}
	secret.AddCommand(c.createGenericSecret(), c.createTLSSecret(), c.createRegistrySecret())
	cmd.AddCommand(secret, c.createConfigMap(), c.createJob())
	return cmd
}

// creates makes cmd create the object that build returns.
func (c *cli) creates(cmd *cobra.Command, build func(context.Context, *api.Client) (metav1.Object, error)) *cobra.Command {
	var dryRun string
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		return cmp.Or(checkDryRun(dryRun), argCount(1, 1)(cmd, args))
	}
	cmd.RunE = c.query(func(ctx context.Context, client *api.Client, args []string) error {
		what := "creating " + args[0]
		object, err := build(ctx, client)
		if _, coded := errors.AsType[*api.Error](err); coded {
			return err
		} else if err != nil {
			return inputError(what, err)
		}
		object.SetName(args[0])
		object.SetNamespace(cmp.Or(object.GetNamespace(), c.namespace))
		if _, _, err := checkObject(what, object); err != nil {
			return err
		}
		if dryRun == "client" && ui.Structured(c.output) {
			return ui.Encode(c.out, c.output, object)
		}
		return c.create(ctx, client, what, object, dryRun)
	})
	c.addNamespaceFlag(cmd)
	addDryRunFlag(cmd, &dryRun)
	return printsNames(cmd, "")
}

// checkObject validates a generated object, and returns the request that creates it.
func checkObject(what string, object metav1.Object) (*droverv1.ObjectRef, *droverv1.ApplyObjectsRequest, error) {
	data, err := json.Marshal(object)
	if err != nil {
		return nil, nil, err
	}
	set, err := manifest.Parse([]manifest.File{{Name: object.GetName(), Data: data}}, "")
	if err != nil {
		e := &api.Error{Code: api.InvalidArgument, What: what, Why: "it is not valid"}
		for _, m := range manifest.Mistakes(err) { // without lines, since the user has no file
			e.Violations = append(e.Violations, api.Violation{Field: cmp.Or(m.Path, "data"), Why: m.Why})
		}
		return nil, nil, e
	}
	return refsOf(set)[0], &droverv1.ApplyObjectsRequest{Files: []*droverv1.ManifestFile{{Name: object.GetName(), Data: data}}, CreateOnly: true}, nil
}

func (c *cli) create(ctx context.Context, client *api.Client, what string, object metav1.Object, dryRun string) error {
	annotations := map[string]string{pruneAnnotation: "never"} // no manifest has it
	maps.Copy(annotations, object.GetAnnotations())
	object.SetAnnotations(annotations)
	ref, req, err := checkObject(what, object)
	if err != nil {
		return err
	}
	if dryRun == "client" {
		return c.printChanges([]*droverv1.ObjectChange{{Object: ref, Action: "valid"}}, nil, " (dry run)")
	}
	// An older agent ignores CreateOnly.
	if l, err := listObjects(ctx, client, ref, false); err == nil && len(l.items) > 0 {
		return api.Errorf(api.AlreadyExists, what, "%s exists already", objectName(ref)).
			WithCure("to replace it, add --dry-run=client -o yaml | drover apply -f -")
	} else if err != nil && !isNotFound(err) {
		return err
	}
	req.DryRun = dryRun == "server"
	resp, err := client.ApplyObjects(ctx, req)
	if err != nil {
		return err
	}
	return c.printChanges(resp.GetChanges(), resp.GetNotices(), map[bool]string{true: " (dry run)"}[req.GetDryRun()])
}

func addSourceFlags(cmd *cobra.Command, from *generate.Sources) {
	cmd.Flags().StringArrayVar(&from.Literals, "from-literal", nil, "a key and its value, as `KEY=VALUE`; can be repeated")
	cmd.Flags().StringArrayVar(&from.Files, "from-file", nil, "a file, or each file of a directory, as `[KEY=]PATH`; can be repeated")
	cmd.Flags().StringArrayVar(&from.EnvFiles, "from-env-file", nil, "a `file` with lines of KEY=VALUE; can be repeated")
}

func (c *cli) createConfigMap() *cobra.Command {
	var from generate.Sources
	cmd := c.creates(&cobra.Command{
		Use: "configmap NAME", Aliases: []string{"cm"}, Short: "Create a ConfigMap from values and files",
		Example: "  drover create configmap settings --from-literal colour=red --from-file nginx.conf",
	}, func(context.Context, *api.Client) (metav1.Object, error) { return generate.ConfigMap(from) })
	addSourceFlags(cmd, &from)
	return cmd
}

func (c *cli) createGenericSecret() *cobra.Command {
	var from generate.Sources
	var secretType string
	cmd := c.creates(&cobra.Command{
		Use: "generic NAME", Short: "Create a Secret from values and files",
		Long:    "Creates a Secret. Other users of this host can see a literal in the list of processes, so prefer files.",
		Example: "  drover create secret generic login --from-literal user=shop --from-file password=./password.txt",
	}, func(context.Context, *api.Client) (metav1.Object, error) { return generate.Secret(from, secretType) })
	addSourceFlags(cmd, &from)
	cmd.Flags().StringVar(&secretType, "type", "", "the Secret's `type` (default: Opaque)")
	return cmd
}

func (c *cli) createTLSSecret() *cobra.Command {
	var cert, key string
	cmd := c.creates(&cobra.Command{
		Use: "tls NAME --cert FILE --key FILE", Short: "Create a Secret from a certificate and its key",
		Example: "  drover create secret tls shop --cert shop.crt --key shop.key",
	}, func(context.Context, *api.Client) (metav1.Object, error) { return generate.TLSSecret(cert, key) })
	cmd.Flags().StringVar(&cert, "cert", "", "`file` with the certificate chain, in PEM")
	cmd.Flags().StringVar(&key, "key", "", "`file` with the private key, in PEM")
	requireFlags(cmd, "cert", "key")
	return cmd
}

func (c *cli) createRegistrySecret() *cobra.Command {
	var login generate.Login
	cmd := c.creates(&cobra.Command{
		Use: "docker-registry NAME --docker-username USER --docker-password PASSWORD", Short: "Create a Secret for imagePullSecrets",
		Example: "  drover create secret docker-registry pull --docker-server registry.example --docker-username shop --docker-password secret",
	}, func(context.Context, *api.Client) (metav1.Object, error) { return generate.RegistrySecret(login) })
	cmd.Flags().StringVar(&login.Server, "docker-server", "", "the registry's `host` (default: Docker Hub)")
	cmd.Flags().StringVar(&login.User, "docker-username", "", "the `user`")
	cmd.Flags().StringVar(&login.Password, "docker-password", "", "the `password` or token")
	cmd.Flags().String("docker-email", "", "has no effect")
	cmd.Flag("docker-email").Hidden = true
	requireFlags(cmd, "docker-username", "docker-password")
	return cmd
}

func (c *cli) createJob() *cobra.Command {
	var from string
	cmd := c.creates(&cobra.Command{
		Use: "job NAME --from cronjob/NAME", Short: "Run a CronJob's Job now",
		Long:    "Creates a Job from a CronJob's template. The CronJob does not count it, and does not delete it.",
		Example: "  drover create job backup-now --from cronjob/backup",
	}, func(ctx context.Context, client *api.Client) (metav1.Object, error) {
		kind, name, _ := strings.Cut(from, "/")
		if resource.KindOf(kind) != "CronJob" || name == "" {
			return nil, errors.New("--from must be cronjob/NAME")
		}
		it, err := c.findOne(ctx, client, "CronJob", name, search{manifests: true})
		if err != nil {
			return nil, err
		}
		return generate.Job(it.manifest)
	})
	cmd.Flags().StringVar(&from, "from", "", "the CronJob, as `cronjob/NAME`")
	requireFlags(cmd, "from")
	return cmd
}

func requireFlags(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		_ = cmd.MarkFlagRequired(name) // fails only if the flag is undefined
	}
}
