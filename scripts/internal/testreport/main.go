// Command testreport summarises a test run: the slowest tests, the skipped tests grouped by reason,
// and the failed tests.
//
//	testreport FOLDER
//
// The folder holds the output of go test -json, in one file NAME.json for each go test command.
package main

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: testreport FOLDER")
		os.Exit(2)
	}
	text, err := report(os.DirFS(os.Args[1]))
	if err != nil {
		fmt.Fprintf(os.Stderr, "testreport: %s: %v\n", os.Args[1], err)
		os.Exit(1)
	}
	fmt.Print(text)
}

func report(folder fs.FS) (string, error) {
	files, err := fs.ReadDir(folder, ".")
	if err != nil {
		return "", err
	}
	var all []result
	for _, file := range files {
		run, isJSON := strings.CutSuffix(file.Name(), ".json")
		if !isJSON {
			continue
		}
		events, err := folder.Open(file.Name())
		if err != nil {
			return "", err
		}
		results, err := readResults(run, events)
		_ = events.Close() // it was only read
		if err != nil {
			return "", fmt.Errorf("read %s: %w", file.Name(), err)
		}
		all = append(all, results...)
	}
	return slowest(all) + skipped(all) + failed(all), nil
}
