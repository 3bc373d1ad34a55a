// Calls of the HTTP interface, and how to make the same from a terminal.
import { address, ask, mayChange, url } from "./connection";
import { visible } from "./keys";
import { current } from "./store";

export interface Call {
    method: "GET" | "POST" | "PUT" | "DELETE";
    path: string;
    /** JSON, or the fields of a form. */
    body?: string;
    headers?: Record<string, string>;
}

export interface Answer<T> {
    /** 0 if there was none. */
    status: number;
    ok: boolean;
    body: T;
    /** Why not, in words; null if it worked. */
    problem: string | null;
    code: string | null;
}

interface Problem {
    title?: string;
    detail?: string;
    code?: string;
    shards?: { shard: number; done: boolean; detail: string }[];
}

/**
 * The lab of `flotilla dev` is no node: it answers on this machine only, without TLS, and must not get the user's token. It has a key
 * of its own instead.
 */
export const urlInLab = (path: string, lab: string): string => `http://${lab}${path}`;

const labHeaders = (): Record<string, string> => {
    const key = current("hello")?.labKey;
    return key ? { Authorization: `Bearer ${key}` } : {};
};

export const askLab: typeof fetch = (target, init) =>
    fetch(target, { ...init, headers: { ...(init?.headers as Record<string, string>), ...labHeaders() } });

/** Sends a call to the node to which the page is connected, or to the lab. */
export async function send<T>(call: Call, lab?: string): Promise<Answer<T>> {
    if (call.method !== "GET" && !lab && !mayChange()) {
        const problem = "The console is not connected, so nothing was sent. Try again when it has reconnected.";
        return { status: 0, ok: false, body: {} as T, problem, code: null };
    }

    const type = call.body?.startsWith("{") ? "application/json" : "application/x-www-form-urlencoded";
    const headers = { ...(call.body === undefined ? {} : { "Content-Type": type }), ...call.headers };
    const unclear = call.method === "GET" ? "" : " The request may still have taken effect, so check before you retry.";
    try {
        const init = { method: call.method, headers, body: call.body };
        const answer = await (lab ? askLab(urlInLab(call.path, lab), init) : ask(url(call.path), init));
        const text = await answer.text();
        const isJson = answer.headers.get("Content-Type")?.includes("json");
        const body = isJson && text ? JSON.parse(text) : { detail: text };
        const isOfProxy = answer.status >= 500 && !body.code;
        const problem = answer.ok ? null : explain(body, answer.status) + (isOfProxy ? unclear : "");
        return { status: answer.status, ok: answer.ok, body, problem, code: body.code ?? null };
    } catch {
        const problem = `${lab ?? address()} did not respond.${unclear}`;
        return { status: 0, ok: false, body: {} as T, problem, code: null };
    }
}

export function explain(problem: Problem, status: number): string {
    const shards = (problem.shards ?? []).filter(s => !s.done).map(s => `Shard ${s.shard}: ${s.detail}.`);
    const words = [problem.title && `${problem.title}.`, problem.detail || `The node returned HTTP status ${status}.`];
    const done = (problem.shards ?? []).filter(s => s.done).map(s => s.shard);
    const elsewhere = done.length > 0 && `The operation succeeded in these shards: ${done.join(", ")}.`;
    return [...words, ...shards.slice(0, 5), elsewhere].filter(Boolean).join(" ");
}

/** One word of a shell's command line, quoted if it has to be. */
export function quote(word: string): string {
    if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word)) {
        return word;
    }

    // A terminal would carry out control characters, even within quotes.
    return visible(word) === word
        ? `'${word.replaceAll("'", `'\\''`)}'`
        : `$'${visible(word.replace(/['\\]/g, "\\$&"))}'`;
}

/** The same with the `flotilla` command. What people have chosen comes after `--`, so that it never becomes a flag. */
export const flotilla = (command: string, ...words: string[]): string =>
    ["flotilla", command, "--", ...words.map(quote)].join(" ");

export function curl(call: Call, lab?: string): string {
    const method = call.method === "GET" ? [] : ["-X", call.method];
    const headers = Object.entries({ ...call.headers, ...(lab ? labHeaders() : {}) }).flatMap(([name, value]) => [
        "-H",
        `${name}: ${value}`,
    ]);
    const body = call.body === undefined ? [] : ["-d", call.body];
    const target = lab ? urlInLab(call.path, lab) : `${location.protocol}//${address()}${call.path}`;
    const trust = !lab && location.protocol === "https:" ? " --cacert ca.crt" : "";
    const user = !lab && current("hello")?.user ? ` -H "Authorization: Bearer $(cat TOKEN-FILE)"` : "";
    return `curl${trust}${user} ${[...method, target, ...headers, ...body].map(quote).join(" ")}`;
}
