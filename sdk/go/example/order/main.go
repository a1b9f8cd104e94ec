// This program deploys a workflow, starts a run, publishes the message that it waits for, and approves its task.
// worker.ConfigFromEnv lists its environment variables.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"cloudless.dev/sdk/worker"
)

const manifest = `
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: order}
spec:
  steps:
    - {name: payment, wait: {message: paid, key: "${{ input.order }}"}}
    - {name: review, needs: [payment], approval: {title: "Ship order ${{ input.order }}?"}}
  output: {paid: "${{ steps.payment.output.amount }}", approved: "${{ steps.review.output.approved }}"}
`

func order(ctx context.Context, client *worker.Client) error {
	deployment, err := client.Deploy(ctx, "order", []byte(manifest))
	if err != nil {
		return err
	}
	fmt.Printf("workflow order %s, version %d\n", deployment.Changed, deployment.Generation)
	run, err := client.StartRun(ctx, worker.Start{Workflow: "order", Input: map[string]any{"order": "A-17"}})
	if err != nil {
		return err
	}
	paid := worker.Message{Name: "paid", CorrelationKey: "A-17", Payload: map[string]any{"amount": 25}, TTL: time.Minute}
	if _, err := client.Publish(ctx, paid); err != nil {
		return err
	}
	for run.Phase == "Queued" || run.Phase == "Running" {
		time.Sleep(100 * time.Millisecond)
		tasks, err := client.HumanTasks(ctx, run.ID)
		if err != nil {
			return err
		}
		for _, task := range tasks {
			fmt.Println("approving:", task.Title)
			if err := client.CompleteHumanTask(ctx, task, map[string]any{"approved": true}); err != nil {
				return err
			}
		}
		if run, err = client.GetRun(ctx, run.ID); err != nil {
			return err
		}
	}
	fmt.Printf("%s: %s\n", run.Phase, run.Output)
	return nil
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	client, err := worker.NewClient(worker.ConfigFromEnv())
	if err == nil {
		err = order(ctx, client)
	}
	if err != nil {
		log.Fatal(err)
	}
}
