// The newest lines of a log, as printable text.

export const LINES_MAX = 5000;
const CHARACTERS_MAX = 1_000_000;
/** A longer line continues on the next one, so that output without newlines is bounded too. */
const LINE_LENGTH_MAX = 8192;

// biome-ignore-start lint/suspicious/noControlCharactersInRegex: these are what must not reach the page
const ESCAPE_SEQUENCE = /\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)|[ -/]+[0-~])/g;
const CONTROL = /[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/g;
// biome-ignore-end lint/suspicious/noControlCharactersInRegex: as above

function picture(control: string): string {
  const code = control.charCodeAt(0);
  return code < 0x20 ? String.fromCharCode(0x2400 + code) : "\ufffd";
}

/** Drops colours and cursor movements. Other control characters become visible, so a line cannot hide a part of itself. */
function printable(line: string): string {
  return line.replace(/\r$/, "").replace(ESCAPE_SEQUENCE, "").replace(CONTROL, picture);
}

export interface LogLines {
  lines: string[];
  /** The number of earlier lines that are no longer kept. */
  dropped: number;
}

export class LogBuffer {
  private lines: string[] = [];
  private dropped = 0;
  private characters = 0;
  /** A line whose end has not arrived. */
  private rest = "";
  private readonly decoder = new TextDecoder();

  append(base64: string): void {
    const binary = atob(base64);
    const bytes = new Uint8Array(binary.length);
    for (let index = 0; index < bytes.length; index++) bytes[index] = binary.charCodeAt(index);
    this.appendText(this.decoder.decode(bytes, { stream: true }));
  }

  appendText(text: string): void {
    const parts = (this.rest + text).split("\n");
    this.rest = this.addOverflow(parts.pop() ?? "");
    for (const part of parts) this.add(this.addOverflow(part));
    let excess = 0;
    while (this.lines.length - excess > LINES_MAX || this.characters > CHARACTERS_MAX) {
      this.characters -= this.lines[excess++]?.length ?? 0;
    }
    this.lines.splice(0, excess);
    this.dropped += excess;
  }

  snapshot(): LogLines {
    return { lines: this.lines.concat(this.rest ? [printable(this.rest)] : []), dropped: this.dropped };
  }

  /** Adds the leading pieces of an overlong line, and returns the last piece. */
  private addOverflow(line: string): string {
    let start = 0;
    for (; line.length - start > LINE_LENGTH_MAX; start += LINE_LENGTH_MAX) {
      this.add(line.slice(start, start + LINE_LENGTH_MAX));
    }
    return line.slice(start);
  }

  private add(line: string): void {
    const shown = printable(line);
    this.lines.push(shown);
    this.characters += shown.length;
  }
}
