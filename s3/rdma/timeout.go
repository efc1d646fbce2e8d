package rdma

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// ParseTimeout reads the values of HeaderTimeout: one whole number of seconds. A promise beyond MaxTimeout counts as
// MaxTimeout. One below MinTimeout is refused, because the node could not keep to it.
func ParseTimeout(values []string) (time.Duration, error) {
	text := strings.Join(values, ",")
	seconds, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimSpace(text), "s"), 10, 32)
	timeout := time.Duration(seconds) * time.Second
	if err != nil || timeout < MinTimeout {
		return 0, fmt.Errorf("x-amz-rdma-timeout: read %.40q, expected one whole number of seconds, at least %d", text, MinTimeout/time.Second)
	}
	return min(timeout, MaxTimeout), nil
}

// Late is the refusal of a transfer that ran out of time. Its advice says how a transfer gets more.
func Late(cause error) *Refusal {
	return &Refusal{Reason: "late", Overload: true, Err: cause,
		Advice: "the transfer was too slow for the time that the client is known to wait; use smaller ranges or parts, sign a longer " +
			"x-amz-rdma-timeout, or set OBJ_S3_RDMA_PROXIES=none or OBJ_S3_RDMA_CLIENT_TIMEOUT on the nodes"}
}
