package overview

import (
	"slices"
	"strings"
	"testing"

	"objstore/admin"
)

// marked returns the text with its commands in brackets.
func marked(all ...prose) string {
	var b strings.Builder
	for _, s := range slices.Concat(all...) {
		if s.ID != "" {
			s.Text = "[" + s.Text + "]"
		}
		b.WriteString(s.Text)
	}
	return b.String()
}

func TestCommandsAreFoundInMessages(t *testing.T) {
	for _, want := range []string{
		"Upgrade objstore on node n1.",
		"Run [objstore admin info] again in a few seconds.",
		"If the drive works, run [objstore admin drive lift 2]. Otherwise replace it: [objstore admin drive replace 2 --path NEW_FOLDER]",
		"List the objects with [objstore admin lost], then inspect each: [objstore admin object BUCKET/KEY]",
		"The automatic rebuild is running ([objstore admin rebalance status]).",
		"run [objstore admin drive remove 3], or [objstore admin node remove NODE] for a whole node",
		"run [objstore admin node drain a.example.net], then [objstore admin node remove a.example.net].",
		"afterwards, run [objstore admin node maintenance n1 off]",
		`run [objstore admin drive add n1 --path '/mnt/it'\''s (new), really']; then wait`,
		"run [objstore admin drive add n1 --path /mnt/pci-0:1,a]: it is new",
		"then run on node n1: [objstore pfc-check host]",
	} {
		if got := marked(markCommands("id", strings.NewReplacer("[", "", "]", "").Replace(want))); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func FuzzMarkCommandsKeepsTheText(f *testing.F) {
	f.Add(`run objstore admin node drain 'a'\''b', then objstore admin info.`)
	f.Add("objstore admin '\xff")
	f.Fuzz(func(t *testing.T, message string) {
		var text strings.Builder
		ids := map[string]bool{}
		for _, s := range markCommands("id", message) {
			text.WriteString(s.Text)
			if s.ID != "" && ids[s.ID] {
				t.Errorf("two commands have the ID %s", s.ID)
			}
			ids[s.ID] = true
		}
		if text.String() != message {
			t.Errorf("got %q", text.String())
		}
	})
}

func TestHealth(t *testing.T) {
	for name, c := range map[string]struct {
		change                       func(*admin.Info)
		status, tone, next, warnings string
	}{
		"healthy":       {func(*admin.Info) {}, "Healthy", good, "", ""},
		"node down":     {func(i *admin.Info) { stopNode(i, 2) }, "Degraded", warning, "Start node n2", ""},
		"lost":          {func(i *admin.Info) { i.Repair.Lost = 1 }, "Critical", bad, "[objstore admin lost]", ""},
		"not counted":   {func(i *admin.Info) { i.Repair.Known = false }, "Unknown", unknown, "[objstore admin info]", ""},
		"future status": {func(i *admin.Info) { i.Health = admin.Health{Status: "odd", NextAction: "Look."} }, "Odd", unknown, "Look.", ""},
		"recovery":      {func(i *admin.Info) { i.Recovering = true }, "Degraded", warning, "[objstore admin recovery report]", ""},
		"upgrade":       {func(i *admin.Info) { i.Format = 1 }, "Healthy", good, "", "level 1 of 2. To see the next step: [objstore admin upgrade status]"},
		"fabric doubt": {func(i *admin.Info) { i.RDMA = []admin.RDMAInfo{{Node: 2, Fabric: []string{"never checked"}}} },
			"Healthy", good, "Read the warnings below.", "RDMA on node n2: never checked"},
		"silent node": {func(i *admin.Info) {
			i.Warnings = []string{"node n3 did not answer: node 3, not tried again yet: node 3: dial tcp: refused"}
		}, "Healthy", good, "Read the warnings below.", "Node n3 did not answer: dial tcp: refused"},
		"rail down": {func(i *admin.Info) { i.RDMA = []admin.RDMAInfo{{Node: 2, Rails: []admin.RDMARail{{}}}} }, "Degraded", warning, "See the RDMA page", ""},
	} {
		info := testInfo(4, 1)
		c.change(info)
		h := newHealth(info)
		has := func(got []prose, want string) bool {
			return strings.Contains(marked(got...), want) && (want != "" || len(got) == 0)
		}
		if h.Status != c.status || h.Tone != c.tone || !has(h.Next, c.next) || !has(h.Warnings, c.warnings) {
			t.Errorf("%s: got %+v", name, h)
		}
	}
}
