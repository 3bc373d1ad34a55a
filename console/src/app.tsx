// The frame around the views: health, connection, and where to go.

import type { FunctionComponent } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { ActionDialog } from "./actions";
import { hasToken, logOut } from "./connection";
import { Login } from "./login";
import { Mark } from "./parts";
import { useKnown, useObstacle } from "./store";
import { CapView } from "./views/cap";
import { ChaosView } from "./views/chaos";
import { DataView } from "./views/data";
import { LocksView } from "./views/locks";
import { MetricsView } from "./views/metrics";
import { OverviewView } from "./views/overview";
import { QueuesView } from "./views/queues";
import { RingView } from "./views/ring";
import { ShardsView } from "./views/shards";
import { TimelineView } from "./views/timeline";
import { TrafficView } from "./views/traffic";
import { UsersView } from "./views/users";

/** `rest` is what follows the view's name in the address: #/shards/3 shows shard 3. */
type View = FunctionComponent<{ rest: string }>;

const views: Record<string, [string, View]> = {
    overview: ["Overview", OverviewView],
    ring: ["Ring", RingView],
    shards: ["Shards", ShardsView],
    metrics: ["Live metrics", MetricsView],
    traffic: ["Traffic", TrafficView],
    cap: ["CAP tuning", CapView],
    timeline: ["Failover timeline", TimelineView],
    data: ["Data browser", DataView],
    queues: ["Queues", QueuesView],
    locks: ["Locks", LocksView],
    users: ["Users", UsersView],
    chaos: ["Chaos lab", ChaosView],
};

const place = (): [string, string] => {
    const [, name = "", rest = ""] = /^#\/([a-z]*)\/?(.*)$/.exec(location.hash) ?? [];
    return [name in views ? name : "overview", rest];
};

export function App() {
    const [[name, rest], setPlace] = useState(place);
    const hello = useKnown("hello");
    const question = useKnown("question");
    const refusal = useKnown("refusal");
    const obstacle = useObstacle(name === "data" || name === "locks" ? "/kv" : name === "queues" ? "/queues" : "");
    const main = useRef<HTMLElement>(null);
    useEffect(() => {
        const moved = () => setPlace(place());
        addEventListener("hashchange", moved);
        return () => removeEventListener("hashchange", moved);
    }, []);

    const [title, View] = views[name]!;
    useEffect(() => {
        document.title = `${title} · Flotilla`;
    }, [title]);
    useEffect(() => scrollTo(0, 0), [name]);
    const skip = (event: Event) => {
        event.preventDefault();
        main.current?.focus();
    };
    return (
        <>
            <a class="skip" href="#main" onClick={skip}>
                Skip to main content
            </a>
            <Header isOverview={name === "overview"} />
            <nav aria-label="Views">
                {Object.entries(views)
                    .filter(([key]) => (key !== "chaos" || hello?.lab) && (key !== "users" || hello?.user))
                    .map(([key, [label]]) => (
                        <a key={key} href={`#/${key}`} aria-current={key === name ? "page" : undefined}>
                            {label}
                        </a>
                    ))}
            </nav>
            <main id="main" ref={main} tabIndex={-1}>
                <h1>{question ? "Log in" : title}</h1>
                {obstacle && <p class="notice">{obstacle}</p>}
                {question ? (
                    <Login reason={question.reason} />
                ) : hello ? (
                    <View rest={rest} />
                ) : refusal ? (
                    <p class="notice bad" role="alert">
                        {refusal}
                    </p>
                ) : (
                    <p class="empty">Waiting for a node to respond.</p>
                )}
            </main>
            {hello && <ActionDialog />}
        </>
    );
}

function Header(props: { isOverview: boolean }) {
    const health = useKnown("cluster")?.health;
    const link = useKnown("link")!;
    const user = useKnown("hello")?.user;
    return (
        <header>
            <a class="brand" href="#/overview">
                Flotilla
            </a>
            <p class="health">
                {health && !props.isOverview && (
                    <>
                        <Mark level={health.level} /> {health.sentence}
                    </>
                )}
            </p>
            <p class={`link ${link.state}`} role="status">
                <span class="dot" aria-hidden="true" />
                {link.words}
            </p>
            {user && (
                <p class="user">
                    {user}
                    {hasToken() && (
                        <button type="button" onClick={logOut}>
                            Log out
                        </button>
                    )}
                </p>
            )}
        </header>
    );
}
