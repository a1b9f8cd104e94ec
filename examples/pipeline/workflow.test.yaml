# cloudlessctl workflow test workflow.yaml --stubs workflow.test.yaml
name: good data is loaded, also after a failed attempt
input: {file: good.csv}
stubs:
  ingest: [{error: JobFailed}, {output: {rows: 6}}]
  transform: {output: {rows: 5, snapshot: "2", base: "1"}}
  gate: {output: {failed: [], unusual: []}}
  publish: {output: {snapshot: "2"}}
  summarize: {output: {rows: 4}}
  load: {output: {rows: 4, cents: 5850}}
expect: {phase: Succeeded, output: {rows: 4, cents: 5850}, steps: {ingest: {attempts: 2}}}
---
name: bad data stops at the gate
input: {file: bad.csv}
stubs:
  ingest: {output: {rows: 3}}
  transform: {output: {rows: 3, snapshot: "3", base: "2"}}
  gate: {output: {failed: ["product: expect_column_values_to_not_be_null"], unusual: []}}
expect: {phase: Failed, error: CheckFailed, steps: {gate: {state: failed}, publish: {state: upstreamFailed}}}
