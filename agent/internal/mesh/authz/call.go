package authz

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
)

// An Effect decides how the audit log records a method. Refusals are always recorded.
type Effect int

// The effects.
const (
	Change  Effect = iota // recorded before and after
	Private               // a read that is recorded for every caller
	Routine               // recorded only for users, since agents send these all the time
)

// A Method is the table's entry for a procedure of the control API. The zero Method admits no user and no plain node.
type Method struct {
	Rule[Call]
	// Role is the lowest that may call it.
	Role   state.UserRole
	Effect Effect
	// Immediate methods do not wait for a restarted node to catch up, because they must work in a mesh without a majority.
	Immediate bool
	// user checks the request of anyone but an admin without limits.
	user func(scope) error
}

func viewer(check func(scope) error) Method {
	return Method{Role: state.RoleViewer, Effect: Routine, user: check}
}
func operator(check func(scope) error) Method { return Method{Role: state.RoleOperator, user: check} }
func admin(check func(scope) error) Method    { return Method{Role: state.RoleAdmin, user: check} }

func (m Method) reads() Method     { m.Effect = Routine; return m }
func (m Method) private() Method   { m.Effect = Private; return m }
func (m Method) immediate() Method { m.Immediate = true; return m }

func (m Method) nodes(check func(state.View, string, Call) error) Method {
	m.Node = check
	return m
}

// Facts are what some rules need beyond the committed state.
type Facts struct {
	// Manifest converts a pod's manifest to JSON with the parser that will run it.
	Manifest func([]byte) ([]byte, error)
	// Checkpoints returns all copies of a checkpoint.
	Checkpoints func(name string) ([]api.Checkpoint, error)
	// DrillPod returns the pod of the drill that runs on this node, or "".
	DrillPod func() string
}

// A Call is a request to the control API of the node Self.
type Call struct {
	Self   string
	Caller Caller
	// Trusted means that the caller's node is a server, or that the mesh is open.
	Trusted bool
	// Message is the request, or the first message of a stream.
	Message proto.Message
	Facts   Facts
}

// Check returns nil if the call may proceed, and else an [api.Error].
func (m Method) Check(v state.View, c Call) error {
	if c.Caller.UserID != "" {
		return denial(m.checkUser(v, c), "ask an admin of the whole mesh to do it, or for another credential")
	}
	if c.Trusted {
		return nil
	}
	return denial(m.checkNode(v, c.Caller.Node, c), "the mesh is strict: run the command on a server, or as a user with drover --context")
}

func (m Method) checkUser(v state.View, c Call) error {
	u, ok := v.User(c.Caller.UserID)
	if !ok {
		return fmt.Errorf("the mesh has no user %s", c.Caller.User)
	}
	if why := u.Unusable(time.Now()); why != "" {
		return errors.New(why)
	}
	if m.Role == "" {
		return errors.New("only agents make this request")
	}
	s := scope{view: v, user: u, call: c}
	if err := s.hasRole(m.Role); err != nil || u.Role == state.RoleAdmin && !s.limited() {
		return err
	}
	return m.user(s)
}

// denial turns a rule's reason into a refusal. Errors that have a code, as for a missing pod, keep it.
func denial(err error, cure string) error {
	if _, coded := errors.AsType[*api.Error](err); coded || err == nil {
		return err
	}
	return api.Errorf(api.PermissionDenied, "permission denied", "%w", err).WithCure(cure)
}

// field returns a string field of the request or of its stream header, or "".
func (c Call) field(name protoreflect.Name) string {
	m := c.Message.ProtoReflect()
	if part := m.Descriptor().Oneofs().ByName("part"); part != nil {
		if header := m.WhichOneof(part); header != nil && header.Message() != nil {
			m = m.Get(header).Message()
		}
	}
	if f := m.Descriptor().Fields().ByName(name); f != nil && f.Kind() == protoreflect.StringKind && !f.IsList() {
		return m.Get(f).String()
	}
	return ""
}

// pod returns the pod that a request about a pod names.
func (c Call) pod() string {
	if req, ok := c.Message.(interface{ GetPod() string }); ok {
		return req.GetPod() // its name, if any, is that of something else
	}
	return cmp.Or(c.field("pod"), c.field("name"))
}

// node returns the node that has to answer.
func (c Call) node() string { return cmp.Or(c.field("node"), c.Self) }

func (c Call) objects() []*droverv1.ObjectRef {
	switch req := c.Message.(type) {
	case *droverv1.DeleteObjectsRequest:
		return req.GetObjects()
	case interface{ GetObject() *droverv1.ObjectRef }:
		if ref := req.GetObject(); ref != nil {
			return []*droverv1.ObjectRef{ref}
		}
	}
	return nil
}

// maxNamed is how many objects of one request the audit log names.
const maxNamed = 10

// plainName excludes, for example, an image reference with a password.
var plainName = regexp.MustCompile(`^[\w./:-]{1,253}(@sha256:\w{64})?$`)

// Names lists what a request and its response, which may be nil, are about. It takes only fields that hold no secret.
func (c Call) Names(v state.View, response proto.Message) string {
	var names []string
	add := func(kind, name string) {
		if plainName.MatchString(kind) && plainName.MatchString(name) {
			names = append(names, kind+" "+name)
		}
	}
	for _, f := range []protoreflect.Name{"pod", "name", "user", "role", "reference", "tag", "container", "node", "site", "to"} {
		add(string(f), c.field(f))
	}
	if token, ok := v.Token(c.field("id")); ok { // an unknown ID may be a whole token, pasted by mistake
		add("token", token.ID)
	}
	if forward, _ := c.Message.(*droverv1.PortData); forward.GetTarget().GetPort() != 0 {
		add("port", fmt.Sprint(forward.GetTarget().GetPort()))
	}
	if undo, ok := c.Message.(*droverv1.UndoRolloutRequest); ok {
		add("revision", fmt.Sprint(undo.GetRevision()))
	}
	group, _ := c.Message.(*droverv1.MigrateGroupRequest)
	for _, pod := range group.GetPods() {
		add("pod", pod)
	}
	if g, ok := v.Group(c.field("id")); ok {
		add("group", g.ID)
	}
	objects := c.objects()
	switch resp := response.(type) {
	case *droverv1.RunResponse:
		add("pod", resp.GetPod().GetName())
	case *droverv1.CreateTokenResponse:
		add("token", resp.GetToken().GetId())
	case *droverv1.ApplyObjectsResponse:
		for _, change := range resp.GetChanges() {
			objects = append(objects, change.GetObject())
		}
	}
	for _, o := range objects {
		add(o.GetKind(), state.QualifiedName(o.GetNamespace(), o.GetName()))
	}
	if more := len(names) - maxNamed; more > 0 {
		names = append(names[:maxNamed], fmt.Sprintf("and %d more", more))
	}
	if req, ok := c.Message.(interface{ GetDryRun() bool }); ok && req.GetDryRun() {
		names = append(names, "dry run")
	}
	if req, ok := c.Message.(interface{ GetFollow() bool }); ok && req.GetFollow() {
		names = append(names, "follow")
	}
	return strings.Join(names, ", ")
}
