package server

import (
	"bytes"
	"encoding/json"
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

// checkJSON accepts one JSON value within the limits. It stops at the first item past a limit,
// before decoding has turned 64 KiB of empty items into megabytes.
func checkJSON(body []byte) error {
	d := json.NewDecoder(bytes.NewReader(body))
	if err := checkValue(d, "", 1); err != nil {
		return err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("the body must be one JSON object, but more text follows")
	}
	return nil
}

func checkValue(d *json.Decoder, field string, depth int) error {
	open, err := nextToken(d)
	if _, nested := open.(json.Delim); !nested {
		return err
	}
	if depth > maxBodyDepth {
		return fmt.Errorf("the body is nested too deeply: the limit is %d levels", maxBodyDepth)
	}
	for items := 1; d.More(); items++ {
		if open == json.Delim('{') {
			name, err := nextToken(d)
			if err != nil {
				return err
			}
			field, _ = name.(string)
		}
		if err := checkValue(d, field, depth+1); err != nil {
			return err
		}
		// Only now: More also reports true where the text breaks off.
		if limit := listLimit(field); open == json.Delim('[') && items > limit {
			return fmt.Errorf("too many items in %.40q: the limit is %d", field, limit)
		}
	}
	_, err = nextToken(d)
	return err
}

func nextToken(d *json.Decoder) (json.Token, error) {
	token, err := d.Token()
	if err != nil {
		return nil, fmt.Errorf("the body must be one JSON object: %w after byte %d", err, d.InputOffset())
	}
	return token, nil
}
