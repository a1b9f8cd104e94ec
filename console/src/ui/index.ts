// The components that all pages share.
export { Button, IconButton, LinkButton } from "./button";
export { Confirm, Dialog } from "./dialog";
export * from "./display";
export * from "./download";
export * from "./form";
export * from "./format";
export * from "./menu";
export * from "./navigation";
export * from "./page";
export * from "./states";
export * from "./table";
export * from "./time";
export { toast, toastError } from "./toast";
export { HIDDEN, maskLine, maskText, ShowValues, useValuesShown } from "./values";
