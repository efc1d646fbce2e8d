package config

import (
	"fmt"
	"strconv"
	"strings"

	"objstore/internal/base/parse"
)

// Auto is the value of a numeric setting that the node reads from the host.
const Auto = -1

// autoIntEntry is a number from 0 to hi whose default is Auto.
func autoIntEntry(name string, p *int, hi int, help string) entry {
	return bindAuto(intEntry(name, p, 0, 0, hi, help), p, Auto, parse.IntIn(0, hi), strconv.Itoa)
}

// ParsePKey reads an InfiniBand partition key, with or without the membership bit; "auto" is 0. The key is hexadecimal.
// Several decimal digits without 0x are refused: tools differ on whether 8001 means 0x8001.
func ParsePKey(v string) (uint16, error) {
	text := strings.ToLower(parse.Trim(v))
	if text == "auto" {
		return 0, nil
	}
	digits, prefixed := strings.CutPrefix(text, "0x")
	ambiguous := !prefixed && len(digits) > 1 && !strings.ContainsAny(digits, "abcdef")
	n, err := strconv.ParseUint(digits, 16, 16)
	if err != nil || ambiguous || n&0x7fff == 0 {
		return 0, expected(v, "auto or a hexadecimal P_Key with 0x, such as 0x8001")
	}
	return uint16(n), nil
}

func pkeyEntry(name string, p *uint16, help string) entry {
	return entry{name: name, kind: "number", def: "auto", bounds: "auto|0x0001..0xffff", help: help,
		show: func() string {
			if *p == 0 {
				return "auto"
			}
			return fmt.Sprintf("0x%04x", *p)
		},
		set: func(v string) error {
			key, err := ParsePKey(v)
			if err == nil {
				*p = key
			}
			return err
		}}
}
