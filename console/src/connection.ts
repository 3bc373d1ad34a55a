// The console reads one event stream, from any node. If the stream closes or times out, the console fails over to the next
// node. If authentication is enabled, requests carry the user's token.
import type { Hello, Sections } from "./contract";
import { follow } from "./events";
import { current, forget, learn } from "./store";

const sections: (keyof Sections)[] = ["hello", "cluster", "ring", "replicas", "numbers", "past", "timeline"];

/** When the page has lately given up on a node that was silent, but had not refused or closed the connection. */
let timeouts: number[] = [];

/** How long a node may be silent, in milliseconds. If one after the other is, they may be overloaded, and get more time. */
function silence(): number {
    timeouts = timeouts.filter(time => performance.now() - time < 120_000);
    return 3000 * 2 ** Math.min(3, Math.max(0, timeouts.length - 1));
}

/** What the first node has said about its cluster. */
interface Known {
    id: string;
    /** "HOST:PORT" of everyone who may be asked; the first is where the page came from. */
    addresses: string[];
    /** A node has the address of this page as its own. */
    hasHome: boolean;
}

/** The event stream. Only while it is live is what the page shows what a change would meet. */
interface Stream {
    /** "opening" until a node of this cluster has said hello; "ended" only after "live". */
    state: "opening" | "live" | "ended";
    /** When it last said something. */
    heard: number;
    /** When to go on to the next node, once the connection has broken. */
    leavesAt?: number;
    close(): void;
}

let cluster: Known | undefined;
/** Which of the addresses is asked. */
let at = 0;
let stream: Stream = { state: "opening", heard: 0, close() {} };
/** The node that this page was connected to before. */
let lost: { node: string; words: string } | undefined;
/** A secret, which is kept nowhere else. Empty for nobody, and for a user with a client certificate. */
let token = "";

const addresses = (): string[] => cluster?.addresses ?? [location.host];
export const address = (): string => addresses()[at]!;
/** The path below which a proxy serves the page, such as "/flotilla"; empty without one. */
const below = new URL(".", location.href).pathname.slice(0, -1);
/** All nodes are asked with the scheme with which the page was loaded. */
export const url = (path: string): string =>
    address() === location.host ? below + path : `${location.protocol}//${address()}${path}`;

export const mayChange = (): boolean => stream.state === "live";
export const hasToken = (): boolean => token !== "";

/** Sends a request to a node, as the current user. If authentication fails, the page asks for a token. */
export async function ask(target: RequestInfo | URL, init: RequestInit = {}): Promise<Response> {
    const sent = token;
    const headers = new Headers(init.headers);
    if (sent) {
        headers.set("Authorization", `Bearer ${sent}`);
    }

    const answer = await fetch(target, { ...init, headers });
    if (answer.status === 401) {
        const { detail } = await problemOf(answer);
        if (sent === token && !current("question")) {
            // The reason helps only those who have said who they are.
            question(sent || current("hello")?.user ? (detail ?? "Authentication failed.") : null);
        }
    }

    return answer;
}

const problemOf = (answer: Response): Promise<{ code?: string; detail?: string }> =>
    answer
        .clone()
        .json()
        .catch(() => ({}));

export function logIn(given: string): void {
    token = given;
    begin();
}

/** Forgets the token and all that its user has seen. */
export function logOut(): void {
    token = "";
    begin();
}

function begin(): void {
    lost = undefined;
    forget();
    learn("link", { state: "connecting", words: "Connecting" });
    open();
}

/** Asks who the user is. */
function question(reason: string | null): void {
    end();
    token = "";
    forget();
    learn("link", { state: "connecting", words: "Not logged in" });
    learn("question", { reason });
}

function end(): void {
    stream.close();
    if (stream.state === "live") {
        stream.state = "ended";
    }
}

export function connect(): void {
    open();
    document.addEventListener("visibilitychange", () => (stream.heard = performance.now()));
    setInterval(() => {
        const now = performance.now();
        if (now < (stream.leavesAt ?? stream.heard + silence()) || current("question") || document.hidden) {
            return;
        }

        if (stream.leavesAt === undefined) {
            timeouts.push(now);
        }

        goOn();
    }, 250);
}

function open(): void {
    stream.close();
    stream = { state: "opening", heard: performance.now(), close() {} };
    const onBreak = () => {
        // The next address at once; but no faster than once a second when none answers.
        end();
        const pause = at === addresses().length - 1 ? 1000 : 0;
        stream.leavesAt ??= performance.now() + pause;
    };
    stream.close = follow(url("/console/events"), ask, {
        onEvent(name, data) {
            const section = sections.find(known => known === name);
            const received = JSON.parse(data);
            stream.heard = performance.now();
            if (section && (section !== "hello" || greet(received))) {
                learn(section, received);
            }
        },
        onBreak,
        async onRefusal(answer) {
            const { code, detail } = await problemOf(answer);
            if (code === "forbidden") {
                question(detail ?? null); // The client certificate has no permissions, but a token may have some.
            } else {
                if (code === "cross_site") {
                    learn("refusal", detail!); // It names the flag that lets the page in.
                }

                onBreak();
            }
        },
    });
}

function greet(hello: Hello): boolean {
    if (!cluster?.id) {
        cluster = { id: hello.clusterId, ...reachable(hello.addresses) };
    } else if (hello.clusterId !== cluster.id) {
        // Another cluster listens there now, or the port leads elsewhere.
        goOn();
        return false;
    }

    stream.state = "live";
    const from = `${hello.isRouter ? "router" : "node"} ${hello.node}`;
    const before = !lost ? "" : lost.node === hello.node ? "Reconnected: " : `${lost.words}; `;
    learn("link", { state: "live", words: `${before}${before ? "live" : "Live"} from ${from}` });
    return true;
}

function goOn(): void {
    if (stream.state !== "opening") {
        const node = current("hello")!.node;
        lost = { node, words: `${node} stopped answering at ${new Date().toLocaleTimeString("en-GB")}` };
    }

    const silent = lost?.words ?? `${address()} does not answer`;
    const words =
        (cluster?.hasHome ?? true)
            ? `${silent}. Trying the next node`
            : `${silent}. Perhaps only ${location.host} can be reached from here: trying it again`;
    learn("link", { state: current("hello") ? "lost" : "connecting", words });
    at = (at + 1) % addresses().length;
    open();
}

/**
 * Whom to ask, in this order. An address that no node knows as its own may be a tunnel or a proxy, and the only one that
 * the browser reaches; or a name for a node. So it is tried again between the others.
 */
function reachable(known: string[]): Omit<Known, "id"> {
    const plain = (host: string) => host.replace(/^(localhost|\[::1\])(?=:|$)/, "127.0.0.1");
    const home = location.host;
    const others = known.filter(host => plain(host) !== plain(home));
    const hasHome = others.length < known.length;
    return { addresses: hasHome ? [home, ...others] : others.flatMap(host => [home, host]), hasHome };
}
