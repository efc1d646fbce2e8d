package read_test

import (
	"testing"

	"objstore/internal/blob/blobtest"
)

func TestMain(m *testing.M) { blobtest.Main(m) }
