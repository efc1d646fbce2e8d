package fabric

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Configuration space (PCI Express Base Specification, chapter 7).
const (
	configSpace    = 4096 // bytes; unprivileged readers get 64
	configHeader   = 64
	capPointer     = 0x34
	capExpress     = 0x10
	deviceControl  = 8 // offset in the Express capability
	extStart       = 0x100
	extACS         = 0x000d
	acsControl     = 6 // offset in the ACS capability
	acsRequest     = 1 << 2
	acsCompletion  = 1 << 3
	maxCaps        = 48
	maxExtCaps     = 512
	enableRelaxed  = 1 << 4
	readReqShift   = 12
	readReqMask    = 7
	minReadRequest = 128 // bytes, of code 0
)

// readRequest is the size of a memory read request: Device Control, bits 14 to 12.
func readRequest(dir string, config []byte) Reading[int64] {
	return then(readDeviceControl(dir, config), func(control int64) Reading[int64] {
		return measured(int64(minReadRequest) << (control >> readReqShift & readReqMask))
	})
}

// relaxedOrdering is Enable Relaxed Ordering: Device Control, bit 4.
func relaxedOrdering(dir string, config []byte) Reading[bool] {
	return then(readDeviceControl(dir, config), func(control int64) Reading[bool] { return measured(control&enableRelaxed != 0) })
}

func readDeviceControl(dir string, config []byte) Reading[int64] {
	if len(config) <= configHeader {
		return Reading[int64]{State: Denied, Why: "/" + dir + "/config: only root reads more than the header"}
	}
	at, err := capability(config, capExpress)
	if err != nil {
		return failed[int64]("/%s/config: %v", dir, err)
	}
	if at+deviceControl+2 > len(config) {
		return failed[int64]("/%s/config: the Express capability at %#x ends after %d bytes", dir, at, len(config))
	}
	return measured(int64(binary.LittleEndian.Uint16(config[at+deviceControl:])))
}

var errNoCapability = errors.New("no such capability")

// capability finds one of the list in the first 256 bytes.
func capability(config []byte, id byte) (int, error) {
	if len(config) <= configHeader {
		return 0, fmt.Errorf("read %d bytes of configuration space, expected more than %d", len(config), configHeader)
	}
	at := int(config[capPointer] &^ 3)
	for range maxCaps {
		if at == 0 {
			return 0, errNoCapability
		}
		if at < configHeader || at+2 > min(len(config), extStart) {
			return 0, fmt.Errorf("read a capability at %#x, expected %#x to %#x", at, configHeader, extStart)
		}
		if config[at] == id {
			return at, nil
		}
		at = int(config[at+1] &^ 3)
	}
	return 0, fmt.Errorf("read %d capabilities and no end", maxCaps)
}

// acsRedirect reports whether a bridge redirects peer-to-peer requests or completions.
func acsRedirect(config []byte) (bool, error) {
	at := extStart
	for range maxExtCaps {
		if at < extStart || at+8 > len(config) {
			return false, fmt.Errorf("read an extended capability at %#x, expected %#x to %#x", at, extStart, len(config)-8)
		}
		head := binary.LittleEndian.Uint32(config[at:])
		if head == 0 || head == ^uint32(0) {
			return false, nil
		}
		if head&0xffff == extACS {
			control := binary.LittleEndian.Uint16(config[at+acsControl:])
			return control&(acsRequest|acsCompletion) != 0, nil
		}
		if at = int(head>>20) &^ 3; at == 0 {
			return false, nil
		}
	}
	return false, fmt.Errorf("read %d extended capabilities and no end", maxExtCaps)
}
