package repair

import (
	"encoding/binary"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// Layout of a wire.MethodRepairShards request (docs/formats/internode.md).
const (
	rowsVersion   = 1
	rowsHeadBytes = 11 // version, map epoch, count
	rowItemBytes  = 5  // group, flags
	flagOverdue   = 1
)

func encodeRowsRequest(epoch uint64, jobs []*job) []byte {
	b := binary.LittleEndian.AppendUint64([]byte{rowsVersion}, epoch)
	b = binary.LittleEndian.AppendUint16(b, uint16(len(jobs)))
	rows := make([]metadata.RepairRow, len(jobs))
	for i, j := range jobs {
		var flags byte
		if j.overdue {
			flags = flagOverdue
		}
		b = append(binary.LittleEndian.AppendUint32(b, uint32(j.group)), flags)
		rows[i] = j.row
	}
	return (&metadata.Answer{Repairs: rows}).Append(b)
}

func decodeRowsRequest(b []byte) (epoch uint64, jobs []*job, err error) {
	invalid := func(format string, args ...any) (uint64, []*job, error) {
		return 0, nil, oerr.Errorf("repair.rows", oerr.InvalidArgument, format, args...)
	}
	if len(b) < rowsHeadBytes || b[0] != rowsVersion {
		return invalid("the request is too short or not of version %d", rowsVersion)
	}
	epoch = binary.LittleEndian.Uint64(b[1:])
	n := int(binary.LittleEndian.Uint16(b[9:]))
	b = b[rowsHeadBytes:]
	if n > maxBatchShards || len(b) < n*rowItemBytes {
		return invalid("%d rows in %d bytes", n, len(b))
	}
	a, err := metadata.DecodeAnswer(b[n*rowItemBytes:])
	if err != nil {
		return 0, nil, err
	}
	if len(a.Repairs) != n {
		return invalid("%d rows, expected %d", len(a.Repairs), n)
	}
	for i, row := range a.Repairs {
		item := b[i*rowItemBytes:]
		if item[4]&^flagOverdue != 0 || len(row.Blob.Digests) != int(row.Blob.K)+int(row.Blob.M) {
			return invalid("row %d of the request is malformed", i)
		}
		group := ident.Group(binary.LittleEndian.Uint32(item))
		jobs = append(jobs, &job{group: group, row: row, overdue: item[4] != 0})
	}
	return epoch, jobs, nil
}
