# Charges through a worker, then waits three days for a confirmation and reminds daily.
#   cloudlessctl run workflow/payment --set order=A-17 --set amount=25
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: payment}
spec:
  inputSchema:
    type: object
    required: [order, amount]
    properties: {order: {type: string}, amount: {type: number}}
  steps:
    - name: route
      switch:
        - {when: input.amount > 0, next: charge}
        - {next: free}
    - name: free
      end: {}
    - name: charge
      worker: {type: charge}
      input: ${{ input }}
      retry: {maxRetries: 5, delay: 2s}
      catch: [{codes: CardDeclined, next: declined}]
      next: confirmed
    - name: confirmed
      wait: {message: paid, key: "${{ input.order }}"}
      interrupts:
        - {after: 72h, next: declined}
        - {every: 24h, keepRunning: true, next: remind}
    - name: remind
      worker: {type: remind}
      input: {order: "${{ input.order }}"}
    - name: declined
      fail: {code: NotPaid, message: "order ${{ input.order }} was not paid"}
  output: ${{ steps.confirmed.output }}
