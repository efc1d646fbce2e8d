package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"objstore/internal/test/patience"
)

const (
	opRebuild         = "rebuild"
	rebuildNodes      = 7
	rebuildDataShards = 4 // of their default profile
	rebuildPoll       = 200 * time.Millisecond
)

// rebuild kills the last node, and measures how the others rebuild the objects that put wrote. It
// counts the whole size of each object that gets a shard back. The run lasts from the last poll
// before the first shard to the first poll after the last, and ends when no shard has moved for quiet.
// CPU time counts only between polls that see progress: a late shard would add seconds of idling.
func (c *cluster) rebuild(ctx context.Context, put sample, quiet time.Duration) (got sample, err error) {
	last := len(c.Nodes) - 1
	if _, err := c.dev.Run(ctx, "dev", "kill", c.Nodes[last].Name, "--dir", c.dev.Dir); err != nil {
		return got, err
	}
	c.Nodes = c.Nodes[:last]
	before, err := readUsage(c.State)
	if err != nil {
		return got, err
	}
	began, ended := time.Now(), time.Now()
	for tick := time.Tick(rebuildPoll); ; <-tick {
		moved, err := c.movedBytes(ctx)
		now, usageErr := readUsage(c.State)
		if err := errors.Join(err, usageErr); err != nil {
			return got, err
		}
		switch idle := time.Since(ended); {
		case moved*rebuildDataShards > got.Bytes:
			got.Bytes, ended = moved*rebuildDataShards, time.Now()
			got.addUsage(before, now)
		case idle > quiet && got.Bytes > put.Bytes*7/10: // 6 of 7 objects had a shard on the node
			got.Ops, got.Seconds = got.Bytes*put.Ops/put.Bytes, ended.Sub(began).Seconds()
			return got, nil
		case idle > patience.Limit:
			return got, fmt.Errorf("the rebuild stopped after %d of %d bytes", got.Bytes, put.Bytes)
		case moved == 0:
			began = time.Now()
		}
		before = now
	}
}

// movedBytes returns the shard bytes that the nodes have rebuilt or moved.
func (c *cluster) movedBytes(ctx context.Context) (sum int64, err error) {
	for _, n := range c.Nodes {
		text, err := c.httpGet(ctx, n.Admin+"/metrics", http.Header{})
		if err != nil {
			return 0, err
		}
		for line := range strings.Lines(string(text)) {
			fields := strings.Fields(line)
			if strings.HasPrefix(line, "objstore_repair_moved_bytes_total") {
				value, err := strconv.ParseFloat(fields[len(fields)-1], 64)
				if err != nil {
					return 0, err
				}
				sum += int64(value)
			}
		}
	}
	return sum, nil
}
