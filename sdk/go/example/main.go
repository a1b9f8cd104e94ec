// This worker does the tasks of type "charge". worker.ConfigFromEnv lists its environment variables.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"syscall"

	"cloudless.dev/sdk/worker"
)

func charge(_ context.Context, task worker.Task) (any, error) {
	var order struct{ Amount float64 }
	if err := task.Decode(&order); err != nil {
		return nil, err
	}
	if order.Amount > 1000 {
		return nil, worker.BusinessError("Declined", "the amount exceeds the card's limit")
	}
	if order.Amount <= 0 {
		return nil, errors.New("the amount must be positive")
	}
	// A payment service would get the key, so that a second attempt does not charge again.
	return map[string]any{"charged": order.Amount, "receipt": task.ID.Key}, nil
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	client, err := worker.NewClient(worker.ConfigFromEnv())
	if err != nil {
		log.Fatal(err)
	}
	if err := (worker.Worker{Service: client, Type: "charge", Handler: charge}).Run(ctx); err != nil {
		log.Fatal(err)
	}
}
