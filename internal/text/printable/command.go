package printable

import (
	"os"
	"strings"
)

// Command returns this program's command line as a user would type it into a shell.
func Command() string {
	words := append([]string{"stampede"}, os.Args[1:]...) // go run gives the program another name
	for i, w := range words {
		if w == "" || strings.Trim(w, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_=./,:@%+") != "" {
			words[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}
