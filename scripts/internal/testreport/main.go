// Command testreport summarises a test run: the slowest tests, the skipped tests grouped by reason,
// and the failed tests. With -summary, it lists only the failed tests, and counts the others.
//
//	testreport [-summary] FOLDER
//
// The folder holds the output of go test -json, in one file NAME.json for each go test command.
package main

import (
	"flag"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

func main() {
	short := flag.Bool("summary", false, "list only the failed tests")
	flag.Parse()
	if flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "usage: testreport [-summary] FOLDER")
		os.Exit(2)
	}
	format := details
	if *short {
		format = summary
	}
	text, err := report(os.DirFS(flag.Arg(0)), format)
	if err != nil {
		fmt.Fprintf(os.Stderr, "testreport: %s: %v\n", flag.Arg(0), err)
		os.Exit(1)
	}
	fmt.Print(text)
}

func report(folder fs.FS, format func([]result) string) (string, error) {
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
	return format(all), nil
}
