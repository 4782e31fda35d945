package quorum

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestMemberTracker(t *testing.T) {
	m := state.New()
	for node, server := range map[string]bool{"a": true, "b": true, "old": false, "plain": false, "new": true, "gone": true} {
		m.Apply(register(node, server))
	}
	m.Apply(state.ForgetNode{Name: "gone"})
	r := newMemberTracker()
	for node, i := range map[string]intent{"plain": leave, "b": leave, "new": enter, "old": vote, "lost": restart, "a": restart, "gone": enter} {
		r.observe(node, i)
	}
	r.answers("lost", false)
	has := members{[]string{"a", "b", "old", "plain", "lost", "gone"}, nil}
	a := r.membershipPlan("a", m.View(), has, thresholds{intentTTL: time.Minute})
	require.Equal(t, map[string]intent{"new": enter}, a.in, "only those that are registered as servers")
	require.Equal(t, map[string]string{
		"plain": "it is a plain node now",
		"lost":  "it has lost its log",
		"gone":  "it was removed from the mesh",
	}, a.out, "not a server of an older version, which doesn't say that it is one, nor one that is registered as one, nor one that answers")

	a = r.membershipPlan("a", m.View(), has, thresholds{})
	require.Empty(t, a.in, "nobody has said so lately")
	require.Equal(t, map[string]string{"gone": "it was removed from the mesh"}, a.out)
	require.Empty(t, r.intents)
}

func TestMembershipPlan(t *testing.T) {
	abc, abcd := members{voters: []string{"a", "b", "c"}}, members{voters: []string{"a", "b", "c", "d"}}
	abcde, b := members{voters: []string{"a", "b", "c", "d", "e"}}, map[string]string{"b": "x"}
	for name, c := range map[string]struct {
		a    membershipPlan
		want step
		held bool
	}{
		"nothing":                  {membershipPlan{members: abc}, step{}, false},
		"one enters":               {membershipPlan{members: abc, in: map[string]intent{"d": enter}}, step{add, "d", ""}, false},
		"it has caught up at once": {membershipPlan{members: abc, in: map[string]intent{"d": vote}}, step{add, "d", ""}, false},
		"not yet":                  {membershipPlan{members: members{abc.voters, []string{"d"}}, in: map[string]intent{"d": enter}}, step{}, false},
		"it gets a vote":           {membershipPlan{members: members{abc.voters, []string{"d"}}, in: map[string]intent{"d": vote}}, step{promote, "d", ""}, false},
		"it has one":               {membershipPlan{members: abc, in: map[string]intent{"c": vote}}, step{}, false},
		"one goes":                 {membershipPlan{members: abc, out: map[string]string{"b": "x"}}, step{remove, "b", "x"}, false},
		"first out, then in":       {membershipPlan{members: abc, out: map[string]string{"b": "x"}, in: map[string]intent{"d": enter}}, step{remove, "b", "x"}, false},
		"a stranger can't go":      {membershipPlan{members: abc, out: map[string]string{"d": "x"}}, step{}, false},
		"nor come meanwhile":       {membershipPlan{members: abc, out: map[string]string{"d": "x"}, in: map[string]intent{"d": enter}}, step{}, false},
		"the dead one goes":        {membershipPlan{members: abc, out: map[string]string{"b": "x"}, down: map[string]bool{"b": true}}, step{remove, "b", "x"}, false},
		"not one of the last two":  {membershipPlan{members: abc, out: map[string]string{"b": "x"}, down: map[string]bool{"c": true}}, step{}, true},
		"but others come":          {membershipPlan{members: abc, out: map[string]string{"b": "x"}, down: map[string]bool{"c": true}, in: map[string]intent{"d": enter}}, step{add, "d", ""}, true},
		"the dead one before":      {membershipPlan{members: abc, out: map[string]string{"b": "x", "c": "x"}, down: map[string]bool{"c": true}}, step{remove, "c", "x"}, false},
		"one without a vote goes":  {membershipPlan{members: members{abc.voters, []string{"d"}}, out: map[string]string{"d": "x"}, down: map[string]bool{"b": true, "c": true}}, step{remove, "d", "x"}, false},
		"the leader":               {membershipPlan{members: abc, out: map[string]string{"a": "x"}}, step{yield, "a", "x"}, false},
		"the leader last":          {membershipPlan{members: abc, out: map[string]string{"a": "x", "b": "x"}}, step{remove, "b", "x"}, false},
		"the last":                 {membershipPlan{members: members{voters: []string{"a"}}, out: map[string]string{"a": "x"}}, step{}, true},
		"a dead one of four":       {membershipPlan{members: abcd, dead: b, down: map[string]bool{"b": true}}, step{remove, "b", "x"}, false},
		"not of three":             {membershipPlan{members: abc, dead: b, down: map[string]bool{"b": true}}, step{}, true},
		"one after the other":      {membershipPlan{members: abcde, dead: map[string]string{"b": "x", "c": "y"}, down: map[string]bool{"b": true, "c": true}}, step{remove, "b", "x"}, false},
		"nor with too few":         {membershipPlan{members: abcd, dead: b, down: map[string]bool{"b": true, "c": true, "d": true}}, step{}, true},
		"first the other in":       {membershipPlan{members: members{abc.voters, []string{"d"}}, dead: b, down: map[string]bool{"b": true}, in: map[string]intent{"d": vote}}, step{promote, "d", ""}, false},
		"dead before it voted":     {membershipPlan{members: members{abc.voters, []string{"d"}}, dead: map[string]string{"d": "x"}, down: map[string]bool{"d": true}}, step{remove, "d", "x"}, false},
		"dead and gone":            {membershipPlan{members: abc, dead: map[string]string{"x": "x"}}, step{}, false},
		"one of two":               {membershipPlan{members: members{voters: []string{"a", "b"}}, out: map[string]string{"b": "x"}}, step{remove, "b", "x"}, false},
	} {
		c.a.self = "a"
		got, held := c.a.next()
		if c.want.why == "" {
			got.why = ""
		}
		require.Equal(t, c.want, got, name)
		require.Equal(t, c.held, held != "", fmt.Sprint(name, ": ", held))
	}
}
