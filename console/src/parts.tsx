// Small components that several views share.
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { Level } from "./contract";
import { current } from "./store";

/** Explains a view to a newcomer. It begins open only in `flotilla dev`. Once it is folded or opened, it stays so in every view. */
export function Explain(props: { children: ComponentChildren }) {
    const [isOpen, setOpen] = useState(() => (recall("explain") ?? (current("hello")?.lab ? "yes" : "no")) === "yes");
    const toggled = (event: Event) => {
        const open = (event.currentTarget as HTMLDetailsElement).open;
        if (open !== isOpen) {
            setOpen(open);
            keep("explain", open ? "yes" : "no");
        }
    };
    return (
        <details class="explain" open={isOpen} onToggle={toggled}>
            <summary>How it works</summary>
            <p>{props.children}</p>
        </details>
    );
}

const names: Record<Level, string> = { good: "Good", warning: "Warning", bad: "Problem" };

/** A level as a shape, so that its colour is not alone. */
export function Mark(props: { level: Level }) {
    const path = {
        good: "M8 1a7 7 0 1 0 0 14A7 7 0 0 0 8 1ZM4.7 8.2l2.3 2.3 4.3-4.8",
        warning: "M8 1.5 15.2 14.5H.8ZM8 6v4M8 12v.6",
        bad: "M5 1h6l4 4v6l-4 4H5l-4-4V5ZM5.4 5.4l5.2 5.2M10.6 5.4l-5.2 5.2",
    }[props.level];
    return (
        <svg class={`mark ${props.level}`} viewBox="0 0 16 16" role="img" aria-label={names[props.level]}>
            <path d={path} />
        </svg>
    );
}

/** One of several, as a row of buttons. */
export function Choice<T extends string>(props: {
    label: string;
    value: T;
    options: readonly (readonly [T, string])[];
    onChange: (value: T) => void;
}) {
    return (
        <div class="choice" role="group" aria-label={props.label}>
            {props.options.map(([value, name]) => (
                <button
                    type="button"
                    key={value}
                    aria-pressed={value === props.value}
                    onClick={() => props.onChange(value)}>
                    {name}
                </button>
            ))}
        </div>
    );
}

/** A field for a key prefix, and a button for each prefix that a search has found. */
export function PrefixField(props: {
    label: string;
    placeholder: string;
    foundLabel: string;
    value: string;
    found: string[];
    onChange: (prefix: string) => void;
}) {
    return (
        <>
            <input
                type="search"
                value={props.value}
                aria-label={props.label}
                placeholder={props.placeholder}
                spellcheck={false}
                autocapitalize="off"
                onInput={event => props.onChange(event.currentTarget.value)}
            />
            {props.found.length > 0 && (
                <Choice
                    label={props.foundLabel}
                    value={props.value}
                    options={props.found.map(prefix => [prefix, prefix || "No prefix"] as const)}
                    onChange={props.onChange}
                />
            )}
        </>
    );
}

/** A command line, and a button that copies it. */
export function Command(props: { text: string }) {
    const [isCopied, setCopied] = useState(false);
    useEffect(() => setCopied(false), [props.text]);
    const copy = () => navigator.clipboard?.writeText(props.text).then(() => setCopied(true));
    return (
        <span class="command">
            <code>{props.text}</code>
            {navigator.clipboard && (
                <button type="button" onClick={copy} aria-label={`Copy ${props.text}`}>
                    {isCopied ? "Copied" : "Copy"}
                </button>
            )}
        </span>
    );
}

/** How full something is. */
export function Meter(props: { label: string; used: number; of: number; mayFill?: boolean }) {
    const part = props.of ? Math.min(1, props.used / props.of) : 0;
    const level = part > 0.9 ? "bad" : part > 0.75 ? "warning" : "";
    return (
        <span
            class={`meter ${props.mayFill ? "" : level}`}
            role="img"
            aria-label={`${props.label}: ${Math.round(part * 100)} % used`}>
            <span style={{ width: `${part * 100}%` }} />
        </span>
    );
}

/** A line without axes: the shape of the last minutes. */
export function Spark(props: { values: (number | null)[] }) {
    const most = Math.max(1e-9, ...props.values.map(v => v ?? 0));
    const x = (i: number) => ((i / Math.max(1, props.values.length - 1)) * 120).toFixed(1);
    const points = props.values.flatMap((v, i) => (v == null ? [] : `${x(i)},${(27 - (v / most) * 25).toFixed(1)}`));
    return (
        <svg class="spark" viewBox="0 0 120 28" preserveAspectRatio="none" aria-hidden="true">
            <polyline points={points.join(" ")} />
        </svg>
    );
}

export function recall(name: string): string | null {
    try {
        return localStorage.getItem(`flotilla.${name}`);
    } catch {
        return null;
    }
}

export function keep(name: string, value: string): void {
    try {
        localStorage.setItem(`flotilla.${name}`, value);
    } catch {
        // Without storage the page forgets, and works.
    }
}
