// Server-sent events over fetch. The browser's EventSource can't send the header with which a user authenticates; apart from
// that, this does the same (HTML standard, section 9.2).

export interface Listener {
    onEvent(name: string, data: string): void;
    /** The stream has ended, or there was no answer. It connects again unless you close it. */
    onBreak?(): void;
    /** The answer is no stream. It does not connect again. */
    onRefusal?(answer: Response): void;
}

/** Browsers have six connections to a host for all tabs together, so a hidden one gives its own back after this time. */
const untilRest = 1000;

/** Follows a stream while the page can be seen. Returns the function that closes it. */
export function follow(url: string, ask: typeof fetch, listener: Listener): () => void {
    const closing = new AbortController();
    void run(url, ask, listener, closing.signal);
    return () => closing.abort();
}

async function run(url: string, ask: typeof fetch, listener: Listener, closed: AbortSignal): Promise<void> {
    const parser = new EventParser();
    while (!closed.aborted) {
        const headers: Record<string, string> = { Accept: "text/event-stream" };
        if (parser.lastId) {
            headers["Last-Event-ID"] = parser.lastId;
        }

        await shown();
        const resting = new AbortController();
        const awake = whenHidden(() => resting.abort());
        const signal = AbortSignal.any([closed, resting.signal]);
        const answer = await ask(url, { headers, cache: "no-store", signal }).catch(() => null);
        if (closed.aborted) {
            awake();
            return;
        }

        if (answer && !isStream(answer)) {
            awake();
            listener.onRefusal?.(answer);
            return;
        }

        parser.begin();
        const [reader, decoder] = [answer?.body?.getReader(), new TextDecoder()];
        for (;;) {
            const part = await reader?.read().catch(() => null);
            if (!part || part.done) {
                break;
            }

            for (const { name, data } of parser.take(decoder.decode(part.value, { stream: true }))) {
                // On its own, so that a listener's error is reported and the stream goes on.
                queueMicrotask(() => closed.aborted || listener.onEvent(name, data));
            }
        }

        awake();
        if (!closed.aborted && !resting.signal.aborted) {
            listener.onBreak?.();
            await new Promise(resolve => setTimeout(resolve, parser.retry));
        }
    }
}

const shown = (): Promise<void> =>
    new Promise(resolve => {
        const check = () => {
            if (!document.hidden) {
                document.removeEventListener("visibilitychange", check);
                resolve();
            }
        };
        document.addEventListener("visibilitychange", check);
        check();
    });

/** Calls back once the page has been hidden for a moment. Returns the function that ends the wait. */
function whenHidden(rest: () => void): () => void {
    let timer = 0;
    const check = () => {
        clearTimeout(timer);
        timer = document.hidden ? setTimeout(rest, untilRest) : 0;
    };
    document.addEventListener("visibilitychange", check);
    return () => {
        clearTimeout(timer);
        document.removeEventListener("visibilitychange", check);
    };
}

const isStream = (answer: Response): boolean =>
    answer.status === 200 && /^text\/event-stream *(;|$)/i.test(answer.headers.get("Content-Type") ?? "");

/** Finds the events in a text that comes in parts of any length. */
export class EventParser {
    /** The latest event's id, from which the next connection goes on. */
    lastId = "";
    /** How long to wait before connecting again, in milliseconds. */
    retry = 3000;
    #id = "";
    #name = "";
    #data: string[] = [];
    /** The beginning of a line whose end has not come yet. */
    #rest = "";
    /** The text so far ends with CR, so that LF would belong to the same line end. */
    #endsWithCr = false;

    /** A new connection begins. An event that was not complete is lost. */
    begin(): void {
        this.#id = this.lastId;
        this.#name = this.#rest = "";
        this.#data = [];
        this.#endsWithCr = false;
    }

    /** Takes the next part, and returns the events that it completes. */
    take(text: string): { name: string; data: string }[] {
        if (!text) {
            return [];
        }

        const lines = (this.#endsWithCr && text[0] === "\n" ? text.slice(1) : text).split(/\r\n|\r|\n/);
        this.#endsWithCr = text.endsWith("\r");
        lines[0] = this.#rest + lines[0];
        this.#rest = lines.pop()!;
        return lines.flatMap(line => (line ? this.#read(line) : this.#complete()));
    }

    #read(line: string): [] {
        const [, field, value = ""] = /^([^:]*)(?:: ?(.*))?$/s.exec(line)!;
        if (field === "data") {
            this.#data.push(value);
        } else if (field === "event") {
            this.#name = value;
        } else if (field === "id" && !value.includes("\0")) {
            this.#id = value;
        } else if (field === "retry" && /^\d+$/.test(value)) {
            this.retry = Number(value);
        }

        return []; // Comments begin with a colon: their field has no name.
    }

    #complete(): { name: string; data: string }[] {
        const [name, data] = [this.#name || "message", this.#data];
        this.lastId = this.#id;
        this.#name = "";
        this.#data = [];
        return data.length ? [{ name, data: data.join("\n") }] : [];
    }
}
