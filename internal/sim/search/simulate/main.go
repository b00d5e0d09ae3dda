// Command simulate runs scripts for the search, which builds it once with each of the two revisions that it compares.
//
// It reads scripts from standard input, each as a JSON string, and answers each with a JSON object.
package main

import (
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"

	"stampede/internal/sim"
)

// An answer has the fields of the search's type outcome.
type answer struct {
	Speed   sim.Speed
	Refused bool
	Problem string
}

func main() {
	scripts, answers := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var runner sim.Runner
	for {
		var text string
		err := scripts.Decode(&text)
		if errors.Is(err, io.EOF) {
			return
		}
		if err == nil {
			err = answers.Encode(run(&runner, text))
		}
		if err != nil {
			log.Fatal(err)
		}
	}
}

func run(runner *sim.Runner, text string) answer {
	script, err := sim.Parse("script", text)
	if err != nil {
		return answer{Refused: true, Problem: err.Error()}
	}
	result := runner.Run(script, sim.Options{})
	if result.Failure != nil {
		return answer{Problem: result.Failure.Error()}
	}
	return answer{Speed: result.Speed}
}
