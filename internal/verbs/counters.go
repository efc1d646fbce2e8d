package verbs

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"objstore/internal/oerr"
)

// HWCounters reads the counters that the driver keeps of a port (out_of_sequence, rnr_nak_retry_err, … on hardware;
// rcvd_seq_err, … on rxe): names and meaning are the driver's. A driver without any has an empty map.
// https://www.kernel.org/doc/Documentation/ABI/stable/sysfs-class-infiniband
func HWCounters(device string, port int) (map[string]uint64, error) {
	return sysfs(SysfsRoot()).counters(device, port, "hw_counters")
}

// PortCounters reads the InfiniBand port counters (port_xmit_data in 4-byte words, symbol_error, …) where the port has
// them; rxe has none, which is an empty map.
func PortCounters(device string, port int) (map[string]uint64, error) {
	return sysfs(SysfsRoot()).counters(device, port, "counters")
}

func (s sysfs) counters(device string, port int, kind string) (map[string]uint64, error) {
	const op = "verbs.Counters"
	if !plainName(device) || port < 1 {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "device %q port %d, expected a device name and a port from 1", device, port)
	}
	if _, err := os.Stat(s.port(device, port)); err != nil {
		return nil, oerr.E(op, oerr.Unavailable, err)
	}
	dir := filepath.Join(s.port(device, port), kind)
	entries, err := os.ReadDir(dir)
	if gone(err) {
		return map[string]uint64{}, nil
	}
	if err != nil {
		return nil, oerr.E(op, oerr.Unavailable, err)
	}
	out := make(map[string]uint64, len(entries))
	for _, e := range entries {
		if e.Name() == "lifespan" {
			continue // a setting among the counters: how long the driver may cache them
		}
		text, err := s.read(dir, e.Name())
		if gone(err) || text == "N/A (not supported)" || text == "N/A (no PMA)" {
			continue // listed by the kernel, not kept by this device
		}
		if err != nil {
			return nil, oerr.E(op, oerr.Unavailable, err)
		}
		v, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return nil, oerr.E(op, oerr.Internal, fmt.Errorf("%s/%s: read %q, expected a decimal number", dir, e.Name(), text))
		}
		out[e.Name()] = v
	}
	return out, nil
}

// plainName keeps a device name from leaving its folder.
func plainName(s string) bool {
	return s != "" && s != "." && s != ".." && !strings.ContainsAny(s, "/\x00")
}
