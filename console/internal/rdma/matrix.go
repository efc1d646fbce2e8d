package rdma

import (
	"fmt"
	"slices"
	"strconv"

	"objstore/console/internal/ui"
)

// maxAxis bounds the rows and the columns. A larger cluster is shown in blocks of nodes, and each cell links to its nodes.
const maxAxis = 16

// matrix shows the paths from the nodes of each row to those of each column.
type matrix struct {
	Columns  []string
	Rows     []matrixRow
	Blocks   bool // a row or column stands for several nodes
	Zoomed   bool // it shows one cell of the blocks
	Emulated bool
}

type matrixRow struct {
	Name  string
	Cells []cell
}

// cell is one path, or the worst of the paths between two blocks with the sum of their traffic.
type cell struct {
	Paths    int // 0 on the diagonal
	State    pathState
	Affected int    // paths in that state
	Rate     string // "" if unknown
	Note     string
	Title    string
	Link     string
}

// newMatrix returns the whole matrix, or the cell with the given block numbers. It ignores numbers that are out of range,
// because the cluster may have shrunk.
func newMatrix(nodes []*node, rowBlock, columnBlock string) matrix {
	if len(nodes) < 2 {
		return matrix{}
	}
	size := (len(nodes) + maxAxis - 1) / maxAxis
	rows := slices.Collect(slices.Chunk(nodes, size))
	columns := rows
	m := matrix{Blocks: size > 1, Emulated: slices.ContainsFunc(nodes, (*node).emulatedRails)}
	r, rowErr := strconv.Atoi(rowBlock)
	c, columnErr := strconv.Atoi(columnBlock)
	if m.Blocks && rowErr == nil && columnErr == nil && min(r, c) >= 0 && max(r, c) < len(rows) {
		m.Blocks, m.Zoomed = false, true
		rows, columns = slices.Collect(slices.Chunk(rows[r], 1)), slices.Collect(slices.Chunk(rows[c], 1))
	}
	for _, to := range columns {
		m.Columns = append(m.Columns, blockName(to))
	}
	for i, from := range rows {
		row := matrixRow{Name: blockName(from)}
		for j, to := range columns {
			cell := newCell(from, to)
			if m.Blocks {
				cell.Link = ui.URL("rdma", "rows", strconv.Itoa(i), "columns", strconv.Itoa(j)) + "#matrix"
			}
			row.Cells = append(row.Cells, cell)
		}
		m.Rows = append(m.Rows, row)
	}
	return m
}

func blockName(block []*node) string {
	if len(block) == 1 {
		return block[0].Name
	}
	return block[0].Name + " – " + block[len(block)-1].Name
}

func newCell(senders, receivers []*node) cell {
	var c cell
	var worst path
	var bytes split
	for _, from := range senders {
		for _, to := range receivers {
			if from == to {
				continue
			}
			c.Paths++
			switch p := pathBetween(from, to); {
			case p.State > worst.State:
				worst, c.Affected = p, 1
			case p.State == worst.State:
				c.Affected++
			}
			bytes.known = bytes.known || from.traffic != nil
			bytes.add(from.flows[to.ID].RDMA, from.flows[to.ID].TCP)
		}
	}
	c.State, c.Title = worst.State, blockName(senders)+" → "+blockName(receivers)+"."
	if worst.Meaning != "" {
		c.Title += " " + worst.Meaning.plain()
	}
	if bytes.known {
		c.Rate = "idle"
		if bytes.bytesPerSecond() > 0 {
			c.Rate = ui.Rate(bytes.bytesPerSecond())
		}
		c.Title += fmt.Sprintf(" Since start: %s by RDMA, %s by TCP.", ui.Bytes(float64(bytes.rdma.TotalBytes)), ui.Bytes(float64(bytes.other.TotalBytes)))
	}
	if worst.State == pathRDMA && bytes.other.BytesPerSecond > 0 {
		c.Note = percent(bytes.other.BytesPerSecond, bytes.rdma.BytesPerSecond) + " by TCP"
	}
	if c.Affected < c.Paths {
		c.Note = fmt.Sprintf("%d of %d", c.Affected, c.Paths)
	}
	return c
}
