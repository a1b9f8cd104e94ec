"""Workflows, runs and tasks for the console's screenshots and browser tests, in the namespace `default`."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Final

from cloudless.testing.workflow.workflow_api import manifest

_ORDERS: Final = """
    description: Loads the day's orders into the lake, and sums them up by region.
    schedule: {cron: "0 3 1 1 *", timeZone: Europe/Berlin}
    freshness: {"s3://lake/orders": 26h, "postgres://reports/revenue": 26h}
    inputSchema:
      type: object
      properties: {rows: {type: integer, title: Rows to load, minimum: 0, default: 120}}
    steps:
      - name: extract
        set: {rows: "${{ input != null && has(input.rows) ? input.rows : 120 }}"}
        reads: ["postgres://shop/orders"]
        writes: ["s3://lake/raw"]
      - {name: rates, set: {rate: 1.08}, writes: ["s3://lake/rates"]}
      - name: clean
        needs: [extract]
        set: {rows: "${{ steps.extract.output.rows }}"}
        checks: [{name: not-empty, cel: "output.rows > 0"}, {name: usual, cel: "output.rows > 50", warn: true}]
        reads: ["s3://lake/raw"]
        writes: ["s3://lake/orders"]
      - name: regions
        needs: [clean, rates]
        forEach: {items: [north, east, south, west], parallelism: 2}
        wait: {after: 300ms}
      - name: publish
        needs: [regions]
        set: {published: true}
        reads: ["s3://lake/orders", "s3://lake/rates"]
        writes: ["postgres://reports/revenue"]
      - {name: alert, needs: [clean], trigger: oneFailed, set: {alerted: true}}
"""
_REPORT: Final = """
    description: Renders a report in a container. The first attempt fails.
    steps:
      - name: render
        job:
          containers:
            - name: main
              image: IMAGE
              env: [{name: TEXT, value: "${{ input.text }}"}]
              command:
                - /bin/sh
                - -c
                - |
                  echo "attempt $CLOUDLESS_ATTEMPT: rendering $TEXT"
                  [ "$CLOUDLESS_ATTEMPT" -gt 1 ] || { echo "the font server did not answer"; exit 3; }
                  echo '{"pages": 12}' > "$CLOUDLESS_OUTPUT"
              resources: {requests: {cpu: 10m, memory: 16Mi}}
        retry: {maxRetries: 2, delay: 1s}
    inputSchema: {type: object, required: [text], properties: {text: {type: string, title: Subject}}}
"""
_EXPENSES: Final = """
    description: An employee claims expenses, and a manager approves them.
    inputSchema:
      type: object
      required: [trip]
      properties: {trip: {type: string, title: Trip, description: Where did you go?}}
    steps:
      - name: claim
        input: {trip: "${{ input.trip }}", policy: Receipts are needed above 25 EUR.}
        timeout: 72h
        form:
          title: "Expenses for ${{ input.trip }}"
          schema:
            type: object
            required: [amount, category]
            properties:
              amount: {type: number, title: Amount in EUR, minimum: 1}
              category: {title: Category, enum: [Travel, Hotel, Meals]}
              day: {type: string, format: date, title: Date}
              project: {type: string, title: Project code, description: "Such as AB-123", pattern: "^[A-Z]{2}-[0-9]+$"}
              receipts: {type: boolean, title: I have the receipts}
              travellers: {type: array, title: Other travellers, items: {type: string, title: Name}}
      - name: review
        needs: [claim]
        input: "${{ steps.claim.output }}"
        approval: {title: "Pay ${{ steps.claim.output.amount }} EUR for ${{ input.trip }}?"}
      - name: pay
        needs: [review]
        when: steps.review.output.approved
        steps:
          - {name: book, set: {booked: true}}
          - {name: transfer, needs: [book], set: {paid: "${{ steps.claim.output.amount }}"}}
"""
# It has no diagram information. One branch waits for a user, and the other has an incident.
SHIPPING: Final = """\
<definitions xmlns="http://www.omg.org/spec/BPMN/20100524/MODEL" xmlns:zeebe="http://camunda.org/schema/zeebe/1.0">
  <process id="shipping" name="Ships an order" isExecutable="true">
    <startEvent id="received" name="Order received"/>
    <parallelGateway id="split"/>
    <userTask id="pack" name="Pack the goods"><documentation>Use the smallest box that fits.</documentation></userTask>
    <scriptTask id="postage" name="Work out the postage">
      <extensionElements>
        <zeebe:script expression='= assert(weight, weight != null, "the parcel has no weight") * 2'
                      resultVariable="price"/>
      </extensionElements>
    </scriptTask>
    <parallelGateway id="join"/>
    <endEvent id="shipped" name="Shipped"/>
    <sequenceFlow id="f1" sourceRef="received" targetRef="split"/>
    <sequenceFlow id="f2" sourceRef="split" targetRef="pack"/>
    <sequenceFlow id="f3" sourceRef="split" targetRef="postage"/>
    <sequenceFlow id="f4" sourceRef="pack" targetRef="join"/>
    <sequenceFlow id="f5" sourceRef="postage" targetRef="join"/>
    <sequenceFlow id="f6" sourceRef="join" targetRef="shipped"/>
  </process>
</definitions>
"""


def seed_workflows(ctl: Callable[..., object], directory: Path, *, image: str) -> None:
    """`ctl` runs `cloudlessctl` with its arguments. `image` has /bin/sh. Does not wait for the runs."""
    specs = {"orders": _ORDERS, "report": _REPORT.replace("IMAGE", image), "expenses": _EXPENSES}
    workflows, process = directory / "workflows.yaml", directory / "shipping.bpmn"
    workflows.write_text("---\n".join(manifest(name, spec) for name, spec in specs.items()))
    process.write_text(SHIPPING)
    ctl("apply", "-n", "default", "-f", str(workflows), "-f", str(process))
    inputs: list[tuple[str, object]] = [("orders", {"rows": rows}) for rows in (120, 96, 0, 140, 12, 133)]
    inputs += [("report", {"text": "March"}), ("expenses", {"trip": "Lisbon"}), ("shipping", {"order": "A-17"})]
    for name, value in inputs:
        ctl("run", f"workflow/{name}", "-n", "default", "--input", json.dumps(value))
