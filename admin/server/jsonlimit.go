package server

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strings"
)

const maxBodyDepth = 8 // of objects and lists; requests need 3

// listLimit is how many items a list in a request may have: as many as one user can hold.
func listLimit(field string) int {
	switch strings.ToLower(field) {
	case "attach", "detach":
		return 20
	case "join", "leave":
		return 16
	case "rdma_networks":
		return 32
	}
	return 100
}

// checkJSON accepts one JSON value within the limits, in valid UTF-8 and without duplicate names. It
// stops at the first item past a limit, before decoding has turned 64 KiB of empty items into megabytes.
func checkJSON(body []byte) error {
	d := jsontext.NewDecoder(bytes.NewReader(body))
	var fields [maxBodyDepth + 1]string // by depth, the name of the member that is being read
	for done := false; !done; done = d.StackDepth() == 0 {
		token, err := d.ReadToken()
		if err != nil {
			return fmt.Errorf("the body must be one JSON object: %w", err)
		}
		depth := d.StackDepth()
		if depth > maxBodyDepth {
			return fmt.Errorf("the body is nested too deeply: the limit is %d levels", maxBodyDepth)
		}
		switch kind, length := d.StackIndex(depth); {
		case kind == jsontext.KindBeginObject && length%2 == 1:
			fields[depth] = token.String()
		case kind == jsontext.KindBeginArray:
			fields[depth] = fields[depth-1]
			if limit := listLimit(fields[depth]); length > int64(limit) {
				return fmt.Errorf("too many items in %.40q: the limit is %d", fields[depth], limit)
			}
		}
	}
	if _, err := d.ReadToken(); !errors.Is(err, io.EOF) {
		return errors.New("the body must be one JSON object, but more text follows")
	}
	return nil
}
