package read

import (
	"io"

	"objstore/shard"
)

// Client is where a download goes. Writer is required. Each other field is a further way to send the
// same body, or nil if the client's transport lacks it.
type Client struct {
	io.Writer
	Paced  PacedWriter        // HTTP
	DMA    shard.GatherWriter // RDMA
	Placer shard.Placer       // RDMA with direct placement
}

// CountDetour tells the Placer, if there is one, why the gateway sends n bytes itself.
func (c Client) CountDetour(why shard.Detour, n int64) {
	if c.Placer != nil {
		c.Placer.CountDetour(why, n)
	}
}
