import "./home.css";
import { Route, Switch } from "wouter";
import { NotFound } from "@/ui";
import { HomePage } from "./home";
import { ProblemsPage } from "./problems";

export default function Routes() {
  return (
    <Switch>
      <Route path="/" component={HomePage} />
      <Route path="/problems" component={ProblemsPage} />
      <Route component={NotFound} />
    </Switch>
  );
}
