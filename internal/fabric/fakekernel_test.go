package fabric

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// fakeKernel answers from the lines of a fixture, in the bytes that a kernel would send.
type fakeKernel struct{ f *fixture }

// line returns what was said, and the error that was asked for.
func (k fakeKernel) line(key string) (string, bool, error) {
	k.f.mu.RLock()
	defer k.f.mu.RUnlock()
	rest, ok := k.f.said[key]
	if name, failed := strings.CutPrefix(rest, "! "); failed {
		return "", true, errno(name)
	}
	return rest, ok && rest != "none", nil
}

// attr is one netlink attribute, padded.
func attr(kind uint16, v []byte) []byte {
	b := binary.NativeEndian.AppendUint16(nil, uint16(len(v)+4))
	b = binary.NativeEndian.AppendUint16(b, kind)
	b = append(b, v...)
	for len(b)%4 != 0 {
		b = append(b, 0)
	}
	return b
}

func (k fakeKernel) DCB(_ context.Context, iface string, cmd uint8) ([]byte, error) {
	if _, there, err := k.line(iface + " dcb"); there && err != nil {
		return nil, err
	}
	reply := append([]byte{0, cmd, 0, 0}, attr(attrIfname, append([]byte(iface), 0))...)
	if cmd == cmdGetDCBX {
		mode, there, err := k.line(iface + " dcbx")
		if err != nil || !there {
			return nil, cmpErr(err, syscall.EOPNOTSUPP)
		}
		n, _ := strconv.ParseUint(mode, 0, 8)
		return append(reply, attr(attrDCBX, []byte{byte(n)})...), nil
	}
	var ieee []byte
	for _, part := range []struct {
		word string
		kind uint16
		make func(string) []byte
	}{{"ets", ieeeETS, makeETS}, {"pfc", ieeePFC, makePFC}, {"apps", ieeeAppTable, nil}, {"peerpfc", ieeePeerPFC, makePFC},
		{"maxrate", ieeeMaxrate, makeMaxrate}, {"buffer", ieeeBuffer, makeBuffer}, {"trust", ieeeAppTrust, makeTrust}} {
		if part.make == nil {
			ieee = append(ieee, attr(part.kind|0x8000, k.apps(iface))...)
			continue
		}
		if text, there, _ := k.line(iface + " " + part.word); there {
			ieee = append(ieee, attr(part.kind, part.make(text))...)
		}
	}
	return append(reply, attr(attrIEEE|0x8000, ieee)...), nil
}

func cmpErr(a, b error) error {
	if a != nil {
		return a
	}
	return b
}

// fields reads "a=1 b=2".
func fields(text string) map[string]string {
	out := map[string]string{}
	for _, w := range strings.Fields(text) {
		k, v, _ := strings.Cut(w, "=")
		out[k] = v
	}
	return out
}

func list(text string) []int {
	var out []int
	if text == "" {
		return nil
	}
	for _, w := range strings.Split(text, ",") {
		n, err := strconv.ParseInt(w, 0, 64)
		if err != nil {
			panic(err)
		}
		out = append(out, int(n))
	}
	return out
}

func bitmap(text string) byte {
	b := byte(0)
	for _, n := range list(text) {
		b |= 1 << n
	}
	return b
}

func makePFC(text string) []byte {
	f := fields(text)
	b := make([]byte, sizePFC)
	b[0], b[1] = byte(list(f["cap"])[0]), bitmap(f["en"])
	if d := list(f["delay"]); d != nil {
		binary.NativeEndian.PutUint16(b[4:], uint16(d[0]))
	}
	for name, at := range map[string]int{"requests": 8, "indications": 72} {
		for _, pair := range strings.Split(f[name], ",") {
			if prio, n, ok := strings.Cut(pair, ":"); ok {
				binary.NativeEndian.PutUint64(b[at+8*list(prio)[0]:], uint64(list(n)[0]))
			}
		}
	}
	return b
}

func makeETS(text string) []byte {
	f := fields(text)
	b := make([]byte, sizeETS)
	b[0], b[1] = byte(list(f["willing"])[0]), 8
	for i := range priorities {
		b[3+i] = byte(list(f["bw"])[i])
		b[11+i] = byte(list(f["bw"])[i])
		b[19+i] = byte(list(f["alg"])[i])
		b[27+i] = byte(list(f["class"])[i])
	}
	return b
}

func makeMaxrate(text string) []byte {
	var b []byte
	for _, n := range list(text) {
		b = binary.NativeEndian.AppendUint64(b, uint64(n))
	}
	return b
}

func makeBuffer(text string) []byte {
	f := fields(text)
	b := make([]byte, sizeBuffer)
	for i := range priorities {
		b[i] = byte(list(f["of"])[i])
		binary.NativeEndian.PutUint32(b[8+4*i:], uint32(list(f["size"])[i]))
	}
	binary.NativeEndian.PutUint32(b[40:], uint32(list(f["total"])[0]))
	return b
}

func makeTrust(text string) []byte {
	var b []byte
	for _, n := range list(text) {
		b = append(b, attr(attrTrust, []byte{byte(n)})...)
	}
	return b
}

func (k fakeKernel) apps(iface string) []byte {
	var b []byte
	add := func(selector, prio byte, protocol int) {
		v := binary.NativeEndian.AppendUint16([]byte{selector, prio}, uint16(protocol))
		b = append(b, attr(attrApp, v)...)
	}
	if text, there, _ := k.line(iface + " app"); there {
		w := strings.Fields(text)
		add(byte(list(w[0])[0]), byte(list(w[2])[0]), list(w[1])[0])
	}
	if text, there, _ := k.line(iface + " dscp"); there {
		entries := dscpEntries(text)
		for _, dscp := range slices.Sorted(maps.Keys(entries)) {
			add(selectorDSCP, byte(entries[dscp]), dscp)
		}
	}
	return b
}

// dscpEntries reads "26=3 48=6". The word "default" stands for the 64 entries of mlnx_qos --trust dscp.
func dscpEntries(text string) map[int]int {
	entries := map[int]int{}
	for word := range strings.FieldsSeq(text) {
		if dscp, prio, ok := strings.Cut(word, "="); ok {
			entries[list(dscp)[0]] = list(prio)[0]
		} else if word == "default" {
			for dscp := range dscpCount {
				entries[dscp] = dscp / 8
			}
		}
	}
	return entries
}

func (k fakeKernel) Driver(iface string) (DriverInfo, error) {
	text, there, err := k.line(iface + " driver")
	if err != nil || !there {
		return DriverInfo{}, cmpErr(err, syscall.EOPNOTSUPP)
	}
	w := strings.Fields(text)
	return DriverInfo{Driver: w[0], Version: w[1], Firmware: w[2], Bus: w[3]}, nil
}

func (k fakeKernel) named(iface, word string) map[string]string {
	k.f.mu.RLock()
	defer k.f.mu.RUnlock()
	out := map[string]string{}
	for key, v := range k.f.said {
		if name, ok := strings.CutPrefix(key, iface+" "+word+" "); ok && v != "none" {
			out[name] = v
		}
	}
	return out
}

func (k fakeKernel) Stats(iface string) (map[string]uint64, error) {
	if _, there, err := k.line(iface + " stats"); there && err != nil {
		return nil, err
	}
	out := map[string]uint64{}
	for name, v := range k.named(iface, "stat") {
		n, err := strconv.ParseUint(v, 10, 64)
		if err != nil {
			return nil, err
		}
		out[name] = n
	}
	return out, nil
}

func (k fakeKernel) Pause(iface string) (Pause, error) {
	text, there, err := k.line(iface + " pause")
	if err != nil || !there {
		return Pause{}, cmpErr(err, syscall.EOPNOTSUPP)
	}
	f := fields(text)
	return Pause{RX: f["rx"] == "on", TX: f["tx"] == "on", Autoneg: f["autoneg"] == "on"}, nil
}

func (k fakeKernel) StormTimeout(iface string) (uint16, error) {
	text, there, err := k.line(iface + " storm")
	if err != nil || !there {
		return 0, cmpErr(err, syscall.EOPNOTSUPP)
	}
	ms, err := strconv.ParseUint(text, 10, 16)
	return uint16(ms), err
}

func (k fakeKernel) PrivFlags(iface string) (map[string]bool, error) {
	out := map[string]bool{}
	for name, v := range k.named(iface, "flag") {
		out[name] = v == "on"
	}
	return out, nil
}

// Frame makes the LLDP frame that a fixture describes; an interface without one is silent.
func (k fakeKernel) Frame(_ context.Context, iface string) ([]byte, error) {
	text, there, err := k.line(iface + " lldp")
	if err != nil || !there {
		return nil, cmpErr(err, context.DeadlineExceeded)
	}
	if digits, raw := strings.CutPrefix(text, "raw "); raw {
		return hex.DecodeString(digits)
	}
	return lldpFrame(fields(text)), nil
}

func lldpFrame(f map[string]string) []byte {
	mac, err := net.ParseMAC(f["chassis"])
	if err != nil {
		panic(fmt.Sprint(f, err))
	}
	group := nearest()
	b := append(append(group[:], mac...), 0x88, 0xcc)
	tlv := func(kind int, v []byte) {
		b = binary.BigEndian.AppendUint16(b, uint16(kind<<9|len(v)))
		b = append(b, v...)
	}
	tlv(tlvChassis, append([]byte{4}, mac...))
	tlv(tlvPort, append([]byte{5}, f["port"]...))
	tlv(tlvTTL, []byte{0, 120})
	if f["system"] != "" {
		tlv(tlvSystem, []byte(f["system"]))
	}
	if pfc, ok := f["pfc"]; ok {
		tlv(tlvOrg, []byte{0, 0x80, 0xc2, subPFC, 8, bitmap(pfc)})
	}
	if app := strings.Split(f["app"], "/"); len(app) == 3 {
		v := []byte{0, 0x80, 0xc2, subApp, 0, byte(list(app[2])[0]<<5 | list(app[0])[0])}
		tlv(tlvOrg, binary.BigEndian.AppendUint16(v, uint16(list(app[1])[0])))
	}
	if n := list(f["frame"]); n != nil {
		tlv(tlvOrg, binary.BigEndian.AppendUint16([]byte{0, 0x12, 0x0f, subFrame}, uint16(n[0])))
	}
	tlv(tlvEnd, nil)
	return b
}
