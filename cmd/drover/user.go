package main

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/credential"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/durable"
)

// userInfo is a user in the output of drover user.
type userInfo struct {
	ID         string    `json:"id"`
	Name       string    `json:"name"`
	Role       string    `json:"role"`
	Namespaces []string  `json:"namespaces"`
	Sites      []string  `json:"sites"`
	State      string    `json:"state"`
	Reason     string    `json:"reason"`
	Created    time.Time `json:"created"`
	CreatedBy  string    `json:"createdBy"`
	Expires    time.Time `json:"expires"`
	File       string    `json:"file,omitempty"` // only from user create
}

func userInfoOf(u *droverv1.User) userInfo {
	return userInfo{
		ID: u.GetId(), Name: u.GetName(), Role: u.GetRole(), State: u.GetState(), Reason: u.GetReason(),
		Namespaces: append([]string{}, u.GetNamespaces()...), Sites: append([]string{}, u.GetSites()...),
		Created: u.GetCreated().AsTime(), CreatedBy: u.GetCreatedBy(), Expires: u.GetExpires().AsTime(),
	}
}

func (c *cli) userCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "user", Short: "Manage people's credentials and roles"}
	cmd.AddCommand(c.userCreate(), &cobra.Command{
		Use:     "ls",
		Short:   "List credentials",
		Example: "  drover user ls",
		Args:    noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			users, err := client.ListUsers(ctx)
			if err != nil {
				return err
			}
			return c.printUsers(users)
		}),
	}, &cobra.Command{
		Use:     "revoke USER",
		Short:   "Revoke credentials by name or ID, and those created with them",
		Example: "  drover user revoke ann",
		Args:    argCount(1, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			users, err := client.RevokeUser(ctx, args[0])
			if err != nil {
				return err
			}
			return c.printUsers(users)
		}),
	})
	return cmd
}

func (c *cli) userCreate() *cobra.Command {
	var file string
	var lifetime time.Duration
	req := &droverv1.CreateUserRequest{}
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Write a credential file for --context",
		Long: `Writes a credential file, with which drover --context FILE works on any machine that reaches a server. The file is a
secret, and the mesh has no copy. To renew it, create another with the same name.`,
		Example: `  drover user create ann --role admin
  drover user create bob --role operator --namespace shop --site ams,fra --expires 168h`,
		Args: argCount(1, 1),
	}
	cmd.RunE = c.query(func(ctx context.Context, client *api.Client, args []string) error {
		if cmd.Flags().Changed("namespace") && len(req.GetNamespaces()) == 0 || cmd.Flags().Changed("site") && len(req.GetSites()) == 0 {
			return api.Errorf(api.InvalidArgument, "", "--namespace or --site is empty").WithCure("to allow all, leave the flag out")
		}
		req.Name, req.Lifetime = args[0], durationpb.New(lifetime)
		return c.createUser(ctx, client, req, cmp.Or(file, "./"+args[0]+".yaml"))
	})
	cmd.Flags().StringVar(&req.Role, "role", "viewer", "`role`: viewer, operator or admin")
	cmd.Flags().StringSliceVarP(&req.Namespaces, "namespace", "n", nil, "limit the role to these `namespaces`")
	cmd.Flags().StringSliceVar(&req.Sites, "site", nil, "limit the role to these `sites`")
	cmd.Flags().DurationVar(&lifetime, "expires", 24*time.Hour, "lifetime, at most 720h")
	cmd.Flags().StringVarP(&file, "file", "f", "", "`file` to write; - writes to stdout (default: NAME.yaml)")
	_ = cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions([]string{"viewer", "operator", "admin"}, cobra.ShellCompDirectiveNoFileComp)) // fails only if the flag is undefined
	return cmd
}

func (c *cli) createUser(ctx context.Context, client *api.Client, req *droverv1.CreateUserRequest, file string) error {
	const what, hint = "writing the credential", "choose another file with -f"
	if _, err := os.Lstat(file); err == nil && file != "-" {
		return api.Errorf(api.InvalidArgument, what, "%s exists", file).WithCure(hint)
	}
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return fmt.Errorf("generating a key: %w", err)
	}
	req.PublicKey = public
	created, err := client.CreateUser(ctx, req)
	if err != nil {
		return err
	}
	data, err := credential.Encode(created, key)
	if err != nil {
		return err
	}
	u := userInfoOf(created.GetUser())
	if u.File = file; file == "-" {
		_, err = ui.Raw(c.out).Write(data)
		c.out, file = c.err, "FILE" // for the summary
	} else {
		err = durable.Create(file, data, 0o600)
	}
	if err != nil {
		_, _ = client.RevokeUser(ctx, u.ID) // only tidies the list: nobody has the key
		return api.Errorf(api.Internal, what, "%w", err).WithCure(hint)
	}
	return c.print(u, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "User %s has the role %s until %s. Keep the file secret, and use it with --context %s\n",
			u.Name, u.Role, u.Expires.Format(time.DateTime+" MST"), file)
		return err
	})
}

func (c *cli) printUsers(users []*droverv1.User) error {
	headings := []string{"NAME", "ID", "ROLE", "NAMESPACES", "SITES", "STATE", "EXPIRES"}
	if c.wide() {
		headings = append(headings, "CREATED BY", "REASON")
	}
	infos := []userInfo{}
	var rows [][]string
	for _, user := range users {
		u := userInfoOf(user)
		infos = append(infos, u)
		rows = append(rows, []string{
			u.Name, u.ID, u.Role, cmp.Or(strings.Join(u.Namespaces, ","), "*"), cmp.Or(strings.Join(u.Sites, ","), "*"),
			u.State, u.Expires.Format(time.RFC3339), u.CreatedBy, u.Reason,
		}[:len(headings)])
	}
	return c.print(map[string][]userInfo{"users": infos}, func(w io.Writer) error { return ui.Table(w, headings, rows) })
}
