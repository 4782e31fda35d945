package nft

import (
	"crypto/rand"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
)

// A Stamp identifies one version of a table. That a table exists is not enough to know: a firewall reload can empty it, or bring
// back an old version from a saved ruleset. The zero Stamp stands for no table.
type Stamp string

// stampChain has one rule, whose comment is the stamp. No packet reaches it.
const stampChain = "stamp"

// Stamp makes the change give its table a new stamp.
func (c Change) Stamp() Stamp {
	text := rand.Text()
	chain := c.Conn.AddChain(&nftables.Chain{Table: c.Table, Name: stampChain})
	c.Conn.FlushChain(chain)
	c.Conn.AddRule(&nftables.Rule{
		Table: c.Table, Chain: chain, Exprs: []expr.Any{&expr.Verdict{Kind: expr.VerdictReturn}},
		UserData: userdata.AppendString(nil, userdata.TypeComment, text),
	})
	return Stamp(text)
}

// Matches reports whether an inet table has this stamp and no other. A table that can't be read counts as missing.
func (s Stamp) Matches(netns int, table string) bool {
	if s == "" {
		exists, _ := Exists(netns, table)
		return !exists
	}
	c, err := Edit(netns, table)
	if err != nil {
		return false
	}
	rules, err := c.Conn.GetRules(c.Table, &nftables.Chain{Name: stampChain})
	if err != nil || len(rules) != 1 {
		return false
	}
	text, _ := userdata.GetString(rules[0].UserData, userdata.TypeComment)
	return Stamp(text) == s
}
