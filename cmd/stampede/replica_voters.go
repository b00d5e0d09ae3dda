package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/text/printable"
)

func replicaVotersVerb() *cobra.Command {
	r := &remote{start: inCluster}
	var add, remove []string
	c := r.verb(&cobra.Command{
		Use:   "voters NAME [ID...]",
		Short: "Change the voters of a service",
		Long: `Change the voters of a service, for instance when a host is replaced: add and
remove some, or list all that shall vote. Start a replica on the new host first:
a majority of the new voters must have the whole log. The present voters must
have a majority, too; if they have lost it for good, see stampede replica
override.

Fewer than three voters survive no failure. So the command asks before it leaves
fewer. Without a terminal, it only prints a warning.`,
		Example: `  stampede replica voters kv --add 4 --remove 3
  stampede replica voters kv 1 2 4`,
		Args: arguments(1, anyNumber),
	}, 30*time.Second, func(ctx context.Context, arg []string) error {
		if (len(arg) > 1) == (len(add)+len(remove) > 0) {
			return badUsage(errors.New("list all voters, or use --add and --remove"))
		}
		var lists [3][]evs.ProcessorID
		for i, words := range [][]string{arg[1:], add, remove} {
			var err error
			if lists[i], err = processors(words); err != nil {
				return badUsage(err)
			}
		}
		_, before, err := r.readyService(ctx, arg[0])
		if err != nil {
			return err
		}
		ids := lists[0]
		if len(ids) == 0 {
			if ids, err = changeVoters(before.Voters, lists[1], lists[2]); err != nil {
				return err
			}
		}
		if len(ids) < 3 && len(ids) < len(before.Voters) {
			if err := r.confirm(fmt.Sprintf("with the voters %s, the service survives no failure", words(ids))); err != nil {
				return err
			}
		}
		h, err := r.open(ctx, evs.HandleOptions{})
		if err != nil {
			return err
		}
		defer h.Close()
		s, err := replica.SetVotersOf(ctx, h, arg[0], mostAdvanced(before.Replicas).Processor, ids...)
		if err != nil {
			return err
		}
		if r.json {
			return r.object(changedVoters{s.Voters})
		}
		_, err = fmt.Fprintln(r.out, "voters:", words(s.Voters))
		return err
	})
	c.Flags().StringSliceVar(&add, "add", nil, "the `IDs` of processors that shall vote as well, such as 4,5")
	c.Flags().StringSliceVar(&remove, "remove", nil, "the `IDs` of processors that shall vote no longer")
	r.withJSON(c.Flags(), "one JSON object")
	return c
}

// changeVoters returns the voters with some more and without others.
func changeVoters(voters, add, remove []evs.ProcessorID) ([]evs.ProcessorID, error) {
	for _, id := range remove {
		if !slices.Contains(voters, id) {
			return nil, fmt.Errorf("processor %d does not vote; the voters are %s", id, words(voters))
		}
	}
	ids := slices.DeleteFunc(slices.Concat(voters, add), func(id evs.ProcessorID) bool { return slices.Contains(remove, id) })
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// confirm asks whether to go on in spite of a danger. Without a terminal, it only prints a warning.
func (r *remote) confirm(danger string) error {
	if !printable.IsTerminal(os.Stdin) || !printable.IsTerminal(os.Stderr) {
		fmt.Fprintln(printable.Stderr, "warning:", danger)
		return nil
	}
	fmt.Fprintf(printable.Stderr, "%s. Go on? [y/N] ", danger)
	answer, _ := bufio.NewReader(r.in).ReadString('\n')
	if !strings.HasPrefix(strings.ToLower(strings.TrimSpace(answer)), "y") {
		return errors.New("the voters were not changed")
	}
	return nil
}

func processors(words []string) (ids []evs.ProcessorID, err error) {
	for _, word := range words {
		id, err := parseProcessor(word)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}
