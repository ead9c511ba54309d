// @ts-check
// How the outcome of a predicted failure is shown. The master decides it, for the what-ifs and the drill alike.

import { word } from "./dom.js";

/** @type {Record<string, [label: string, tone: string]>} */
const OUTCOMES = {
  recovers: ["All restart", "good"], unknown: ["Not certain", "warn"], partial: ["Some stay down", "warn"], blocked: ["None restart", "bad"],
  "nothing-to-do": ["Nothing to do", "none"],
};

/** @type {(outcome?: string) => [label: string, tone: string]} A master of the former version does not always give one. */
const shown = (outcome = "") => OUTCOMES[outcome] || ["See the details", "none"];

/** @type {(outcome?: string) => HTMLElement} */
export const outcomeWord = (outcome) => word(...shown(outcome));

/** @type {(outcome?: string) => string} */
export const outcomeTone = (outcome) => shown(outcome)[1];

export const NO_FORECAST = "Haven cannot tell until this page has contact with a master again.";
