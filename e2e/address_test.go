package e2e

import "testing"

func TestAClusterSurvivesAddressChanges(t *testing.T) {
	t.Parallel()
	c := newHosts(t)
	n1 := c.all[0]
	n2 := c.all[1]
	n3 := c.all[2]
	n4 := c.all[3]
	c.launch(n1, 11, "--bootstrap-expect", "4")
	for i, h := range c.all[1:] {
		c.launch(h, 12+i, "--join", n1.Internode, "--token-file", c.token())
	}
	c.awaitServing()
	s := newStored(t, c.cluster, "addresses")
	c.verify(s, "first")

	t.Log("every address changes, and the member that the others name starts last")
	for _, h := range c.all {
		h.kill()
	}
	for i, h := range c.all[:3] {
		c.launch(h, 21+i, "--existing", "--join", c.internode(24))
	}
	c.launch(n4, 24, "--existing")
	c.awaitServing()
	c.verify(s, "moved")

	t.Log("two machines exchange their drives")
	n2.kill()
	n3.kill()
	c.launch(n2, 23, "--existing")
	c.launch(n3, 22, "--existing")
	c.awaitServing()
	c.verify(s, "exchanged")

	t.Log("a node takes the address of one that is down, which returns later at the address of the first")
	for _, h := range c.all {
		h.kill()
	}
	c.launch(n1, 24, "--existing", "--join", c.internode(24))
	c.launch(n2, 32, "--existing", "--join", n1.Internode)
	c.launch(n3, 33, "--existing", "--join", n1.Internode)
	c.awaitLog(n1, "took over the old address")
	c.launch(n4, 21, "--existing")
	c.awaitServing()
	c.verify(s, "late")
}
