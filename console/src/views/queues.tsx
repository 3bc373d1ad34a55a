// The job queues of an application: depth and age, failed jobs with their errors, and buttons that retry or purge jobs.
import { useEffect, useState } from "preact/hooks";
import { Act, type ChangeAnswer, type Deed } from "../actions";
import { type Answer, type Call, flotilla, quote, send } from "../calls";
import { count, pause, plural, span } from "../format";
import { Choice, Explain, keep, PrefixField, recall } from "../parts";
import { useRefreshed } from "../refreshed";
import { Table } from "../table";

type State = "dead" | "delayed" | "waiting" | "running";

interface Queue extends Record<State, number> {
    name: string;
    ageMs: number;
    counted: boolean;
    evictable: boolean;
}

interface Job {
    id: string;
    attempts: number;
    atMs: number;
    payload: string;
    error?: string;
}

interface Selection {
    prefix: string;
    name: string;
    state: State;
    /** Absent for all jobs in the state. */
    id?: string;
}

const jobsShown = 50;
const charactersShown = 2000;

const states = [
    ["dead", "Dead"],
    ["delayed", "Delayed"],
    ["waiting", "Waiting"],
    ["running", "Running"],
] as const;

const timeTitles: Record<State, string> = {
    dead: "Failed",
    delayed: "Due",
    waiting: "Waiting since",
    running: "Lease ends",
};

export function QueuesView() {
    const [prefix, setPrefix] = useState(() => recall("queuePrefix") ?? "");
    const [chosen, setChosen] = useState<string | null>(null);
    const answer = useRefreshed<Queue>(`/queues?${new URLSearchParams({ prefix })}`, "queues", Infinity);
    const [found, setFound] = useState<string[]>([]);
    useEffect(() => {
        const search = send<{ prefixes?: string[] }>({ method: "GET", path: "/queues/prefixes" });
        void search.then(result => setFound(result.body.prefixes ?? []));
    }, []);
    const changePrefix = (next: string) => {
        keep("queuePrefix", next);
        setPrefix(next);
        setChosen(null);
    };
    return (
        <>
            <Explain>
                These are the job queues of .NET applications. The age of a queue is how long its oldest due job has
                waited for a worker. A job is dead if all its attempts have failed. Completed jobs are deleted.
            </Explain>
            <div class="tools">
                <PrefixField
                    label="Key prefix of the application"
                    placeholder="Key prefix, such as shop/"
                    foundLabel="Key prefixes that have queues"
                    value={prefix}
                    found={found}
                    onChange={changePrefix}
                />
            </div>
            {answer?.problem && (
                <p class="notice bad" role="alert">
                    {answer.problem}
                </p>
            )}
            {answer?.items.length ? (
                <QueueTable queues={answer.items} chosen={chosen} onChoose={setChosen} />
            ) : (
                !answer?.problem && (
                    <p class="empty">
                        {answer
                            ? "No queue has jobs under this prefix. Choose or enter the key prefix of an application."
                            : "Loading the queues."}
                    </p>
                )
            )}
            {chosen && <Jobs key={chosen} prefix={prefix} name={chosen} />}
        </>
    );
}

function QueueTable(props: { queues: Queue[]; chosen: string | null; onChoose: (name: string) => void }) {
    const depth = (queue: Queue, state: State) => (queue.counted ? "" : "≥ ") + count(queue[state]);
    const age = (ms: number) => (ms === 0 ? "–" : ms < 120_000 ? pause(ms) : span(ms));
    return (
        <>
            {props.queues
                .filter(queue => queue.evictable)
                .map(queue => (
                    <p key={queue.name} class="notice bad">
                        A quota with eviction covers the queue {queue.name}, and could delete its jobs. Give the queue
                        its own quota without eviction.
                    </p>
                ))}
            <Table
                label="Table of queues"
                columns={{
                    Queue: "text",
                    Waiting: "number",
                    Delayed: "number",
                    Running: "number",
                    Dead: "number",
                    Age: "number",
                }}>
                {props.queues.map(queue => (
                    <tr key={queue.name}>
                        <th scope="row" class="wraps">
                            <button
                                type="button"
                                aria-pressed={queue.name === props.chosen}
                                onClick={() => props.onChoose(queue.name)}>
                                {queue.name}
                            </button>
                        </th>
                        <td class="number">{depth(queue, "waiting")}</td>
                        <td class="number">{depth(queue, "delayed")}</td>
                        <td class="number">{depth(queue, "running")}</td>
                        <td class={`number ${queue.dead ? "bad" : ""}`}>{depth(queue, "dead")}</td>
                        <td class="number">{age(queue.ageMs)}</td>
                    </tr>
                ))}
            </Table>
        </>
    );
}

function Jobs(props: { prefix: string; name: string }) {
    const [state, setState] = useState<State>("dead");
    const selection = { ...props, state };
    const query = new URLSearchParams({ ...selection, limit: `${jobsShown}` });
    const answer = useRefreshed<Job>(`/queues/jobs?${query}`, "jobs", 1);
    const jobs = answer?.items ?? [];
    return (
        <section aria-label={`Jobs of ${props.name}`}>
            <h2 class="wraps">Jobs of {props.name}</h2>
            <div class="tools">
                <Choice label="State of the jobs" value={state} options={states} onChange={setState} />
                {jobs.length > 0 && <Buttons selection={selection} />}
            </div>
            {answer?.problem && <p class="notice bad">{answer.problem}</p>}
            {jobs.length > 0 ? (
                <Table
                    label="Table of jobs"
                    columns={{
                        Job: "text",
                        Attempts: "number",
                        [timeTitles[state]]: "text",
                        "Error and payload": "text",
                        Actions: "text",
                    }}>
                    {jobs.map(job => (
                        <JobRow key={`${job.id} ${job.atMs}`} job={job} selection={{ ...selection, id: job.id }} />
                    ))}
                </Table>
            ) : (
                answer && !answer.problem && <p class="empty">This queue has no {state} jobs.</p>
            )}
            {answer?.hasMore && <p class="quiet">Only the oldest jobs are shown.</p>}
        </section>
    );
}

function JobRow({ job, selection }: { job: Job; selection: Selection }) {
    const shorten = (text: string) => (text.length > charactersShown ? `${text.slice(0, charactersShown)}…` : text);
    return (
        <tr>
            <th scope="row" class="wraps">
                {job.id}
            </th>
            <td class="number">{job.attempts}</td>
            <td>{new Date(job.atMs).toLocaleString("en-GB")}</td>
            <td class="wraps">
                <details class="job">
                    <summary>{job.error?.split("\n")[0]?.slice(0, 200) ?? "No error"}</summary>
                    <pre>{shorten(job.payload)}</pre>
                    {job.error && <pre>{job.error}</pre>}
                </details>
            </td>
            <td>
                <Buttons selection={selection} />
            </td>
        </tr>
    );
}

function Buttons({ selection }: { selection: Selection }) {
    const all = selection.id === undefined ? " all" : "";
    return (
        <>
            {selection.state === "dead" && <Act deed={deedOf("retry", selection)} label={`Retry${all}`} />}{" "}
            {selection.state !== "running" && <Act deed={deedOf("purge", selection)} label={`Purge${all}`} />}
        </>
    );
}

function deedOf(step: "retry" | "purge", { prefix, name, state, id }: Selection): Deed {
    const isPurge = step === "purge";
    const fields = { prefix, name, ...(isPurge && { state }), ...(id !== undefined && { id }) };
    const call: Call = { method: "POST", path: `/queues/${step}?${new URLSearchParams(fields)}` };
    const flags = [prefix && `--prefix=${prefix}`, isPurge && `--state=${state}`, id && `--id=${id}`];
    const words = flags.flatMap(flag => (flag ? [quote(flag)] : []));
    const which = id === undefined ? `all ${state} jobs` : "this job";
    return {
        name: `${isPurge ? "Purge" : "Retry"} ${which}`,
        effect: isPurge
            ? `This permanently deletes ${which} of the queue ${name}.`
            : `This enqueues ${which} of the queue ${name} again, with all attempts.`,
        call,
        command: flotilla(["queue", step, ...words].join(" "), name),
        isDangerous: isPurge,
        send: () => changeAllPages(call, isPurge ? "purged" : "retried"),
    };
}

/** Each request changes one page of jobs. */
async function changeAllPages(call: Call, done: string): Promise<Answer<ChangeAnswer>> {
    let jobs = 0;
    let cursor: string | undefined;
    for (;;) {
        const path: string = cursor ? `${call.path}&cursor=${encodeURIComponent(cursor)}` : call.path;
        const answer = await send<{ jobs: number; cursor?: string }>({ ...call, path });
        jobs += answer.ok ? answer.body.jobs : 0;
        cursor = answer.body.cursor;
        if (!answer.ok || !cursor) {
            const before = jobs > 0 ? ` Before that, the console ${done} ${plural(jobs, "job")}.` : "";
            const problem = answer.problem && answer.problem + before;
            return { ...answer, problem, body: { detail: `${done} ${plural(jobs, "job")}` } };
        }
    }
}
