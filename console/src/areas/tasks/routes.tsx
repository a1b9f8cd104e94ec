import { Switch } from "wouter";

export default function Routes() {
  return <Switch>{null}</Switch>;
}
