package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/plain"
)

// limitWait makes a command with --wait give up after --timeout, if the command line has both. The default of
// --timeout applies only to each request, because a drain or a roll takes far longer.
func (a *app) limitWait(cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(c *cobra.Command, args []string) error {
		limit := a.targets[c].timeout
		if waits, _ := c.Flags().GetBool("wait"); !waits || !c.Flags().Changed("timeout") || limit <= 0 {
			return run(c, args)
		}
		ctx, cancel := context.WithTimeout(c.Context(), limit)
		defer cancel()
		c.SetContext(ctx)
		err := run(c, args)
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return fmt.Errorf("gave up waiting after %s. That cancels nothing; to see what goes on, run: haven status", plain.Duration(limit))
		}
		return err
	}
	return cmd
}
