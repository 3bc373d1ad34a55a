// Whatever changes the cluster goes through one dialog: what it does, the same from a terminal, and what came of it.
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Answer, type Call, curl, send } from "./calls";
import type { Level } from "./contract";
import { Command } from "./parts";
import { useObstacle } from "./store";

export interface Deed {
    /** What the button says: "Remove shard 3". */
    name: string;
    /** What happens then, in a sentence or two. */
    effect: string;
    call: Call;
    /** The same with the `flotilla` command; null if it has none. */
    command: string | null;
    isDangerous?: boolean;
    /** Sends the call, if that takes more than one request. */
    send?: () => Promise<Answer<ChangeAnswer>>;
    /** Called when the action has succeeded. */
    onDone?: () => void;
}

/** Opens the dialog; set once the dialog is on the page. */
let show: (deed: Deed) => void;

/** Asks before it acts. */
export const propose = (deed: Deed): void => show(deed);

/** A button that proposes a deed. */
export function Act(props: { deed: Deed; label?: string; disabled?: boolean }) {
    return (
        <button
            type="button"
            class={props.deed.isDangerous ? "danger" : ""}
            disabled={props.disabled}
            onClick={() => propose(props.deed)}>
            {props.label ?? props.deed.name}
        </button>
    );
}

export interface ChangeAnswer {
    done?: boolean;
    detail?: string;
    shards?: { shard: number; done: boolean; detail: string }[];
}

export function ActionDialog() {
    const [deed, setDeed] = useState<Deed | null>(null);
    const [isBusy, setBusy] = useState(false);
    const [answer, setAnswer] = useState<Answer<ChangeAnswer> | null>(null);
    const dialog = useRef<HTMLDialogElement>(null);
    const obstacle = useObstacle(deed?.call.path);
    const asked = useRef<Deed | null>(null);

    useLayoutEffect(() => {
        show = next => {
            asked.current = next;
            setDeed(next);
            setAnswer(null);
            setBusy(false);
        };
    }, []);
    useEffect(() => {
        if (deed) {
            dialog.current?.close(); // The dialog of an earlier action may still be open in the corner.
            dialog.current?.showModal();
        }
    }, [deed]);

    useEffect(() => {
        if (answer) {
            // The button that had the focus may be gone.
            dialog.current?.querySelector<HTMLElement>(".buttons button:last-child")?.focus();
        }
    }, [answer]);

    if (!deed) {
        return null;
    }

    const run = async () => {
        setBusy(true);
        // No longer in the way: the page behind it shows what happens now.
        dialog.current?.close();
        dialog.current?.show();
        const result = await (deed.send?.() ?? send<ChangeAnswer>(deed.call));
        if (result.ok) {
            deed.onDone?.();
        }

        if (asked.current === deed) {
            setBusy(false);
            setAnswer(result);
        }
    };
    const close = () => dialog.current?.close();
    const closed = () => {
        if (!dialog.current?.open) {
            asked.current = null;
            setDeed(null);
        }
    };
    return (
        <dialog ref={dialog} onClose={closed} aria-labelledby="deed-name">
            <h2 id="deed-name">{deed.name}</h2>
            <div class="before">
                <p>{deed.effect}</p>
                <h3>Equivalent commands</h3>
                {deed.command && <Command text={deed.command} />}
                <Command text={curl(deed.call)} />
            </div>
            <div role="status">
                {isBusy && <p>Working. You can close this dialog, and the operation will continue.</p>}
                {answer && <p class={levelOf(answer)}>{answer.problem ?? outcome(answer.body)}</p>}
                {obstacle && <p class="warning">{obstacle}</p>}
            </div>
            <div class="buttons">
                {(!answer || mayPass(answer)) && (
                    <button
                        type="button"
                        class={deed.isDangerous ? "danger" : "primary"}
                        disabled={isBusy || !!obstacle}
                        onClick={run}>
                        {answer ? "Try again" : deed.name}
                    </button>
                )}
                <button type="button" onClick={close}>
                    {answer || isBusy ? "Close" : "Cancel"}
                </button>
            </div>
        </dialog>
    );
}

/** Whether the same call may succeed later. All other answers are final. */
const mayPass = ({ status }: Answer<ChangeAnswer>): boolean => [0, 429, 500, 502, 503, 504].includes(status);

const levelOf = (answer: Answer<ChangeAnswer>): Level =>
    !answer.ok ? "bad" : answer.body.done === false ? "warning" : "good";

function outcome(body: ChangeAnswer): string {
    const details = [...new Set((body.shards ?? []).map(shard => shard.detail))];
    const words = body.detail ?? details.slice(0, 3).join("; ");
    const start = body.done === false ? "Started. The operation continues in the background." : "Done.";
    return words ? `${start} ${words[0]!.toUpperCase()}${words.slice(1)}${/[.!?]$/.test(words) ? "" : "."}` : start;
}
