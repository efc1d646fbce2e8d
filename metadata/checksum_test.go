package metadata

import "testing"

func TestAListingRowKeepsEveryChecksumAlgorithm(t *testing.T) {
	plain := len((&currentRow{}).append(nil))
	for algorithm := range uint8(XXHash128 + 1) {
		row := currentRow{Algorithm: algorithm, Composite: true, Versioned: true}
		encoded := row.append(nil)
		if got, err := decodeCurrent(encoded); err != nil || got != row {
			t.Errorf("algorithm %d: %+v, %v", algorithm, got, err)
		}
		if !isLaterAlgorithm(algorithm) && len(encoded) != plain {
			t.Errorf("the row of algorithm %d differs from that of the releases", algorithm)
		}
	}
}

func TestOnlyALaterChecksumMayExceedMaxChecksum(t *testing.T) {
	const sealed = MaxChecksum + checksumSealBytes
	for _, c := range []struct {
		algorithm uint8
		bytes     int
		valid     bool
	}{{SHA512, sealed, true}, {SHA512, sealed + 1, false}, {5, sealed, false}, {6, 4, false}, {XXHash128, 16, true}, {XXHash128 + 1, 4, false}} {
		if err := (&Checksum{Algorithm: c.algorithm, Value: make([]byte, c.bytes)}).validate(); (err == nil) != c.valid {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
