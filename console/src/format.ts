// Numbers as people read them.
const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

export const count = (n: number | null | undefined): string =>
    n == null ? "–" : n !== 0 && Math.abs(n) < 10 && n % 1 !== 0 ? n.toFixed(1) : whole.format(n);
/** For an axis, whose numbers must all have one form. */
export const abbreviated = (n: number): string => short.format(n);
export const compact = (n: number | null | undefined): string =>
    n == null ? "–" : Math.abs(n) < 10_000 ? count(n) : short.format(n);

export function bytes(n: number | null | undefined): string {
    if (n == null) {
        return "–";
    }

    const units = ["B", "KiB", "MiB", "GiB", "TiB"];
    let unit = 0;
    while (n >= 1000 && unit < units.length - 1) {
        n /= 1024;
        unit++;
    }

    return `${n < 10 && unit ? n.toFixed(1) : Math.round(n)}\u00a0${units[unit]}`;
}

/** Microseconds. */
export function latency(us: number | null | undefined): string {
    if (!us) {
        return "–";
    }

    const digits = (n: number) => (n < 10 ? n.toFixed(1) : Math.round(n).toString());
    return us < 1000 ? `${Math.round(us)} µs` : us < 1_000_000 ? `${digits(us / 1000)} ms` : `${digits(us / 1e6)} s`;
}

export const pause = (ms: number): string => (ms < 10_000 ? `${whole.format(ms)} ms` : `${whole.format(ms / 1000)} s`);
export const percent = (n: number | null | undefined): string => (n == null ? "–" : `${Math.round(n)}\u00a0%`);

export const hour = 3_600_000;
export const day = 24 * hour;

/** Milliseconds, roughly. */
export function span(ms: number): string {
    const [length, unit] = ms >= 2 * day ? [day, "days"] : ms >= 2 * hour ? [hour, "hours"] : [60_000, "min"];
    return `${whole.format(ms / length)} ${unit}`;
}

export const clock = (time: number): string => new Date(time).toLocaleTimeString("en-GB");
export const share = (part: number, all: number): string => (all ? `${((100 * part) / all).toFixed(1)} %` : "–");
export const plural = (n: number, one: string, many = `${one}s`): string => `${count(n)} ${n === 1 ? one : many}`;
/** How many more nodes a shard may lose, after "it" or its number. */
export const margin = (spare: number): string =>
    spare < 0
        ? "cannot accept writes"
        : spare === 0
          ? "cannot tolerate another node failure"
          : `can tolerate ${plural(spare, "more node failure")}`;
export const byName = (a: string, b: string): number => a.localeCompare(b, "en", { numeric: true });

/** Names of nodes as short as they can be told apart: without the beginning that all share, and without what does not fit. */
export function brief(names: string[], longest: number): Map<string, string> {
    let shared = 0;
    if (names.length > 1 && names.some(name => name.length > longest)) {
        const first = names[0]!;
        while (names.every(name => name.length > shared + 1 && name[shared] === first[shared])) {
            shared++;
        }

        // A number stays whole.
        while (shared > 0 && /\d/.test(first[shared - 1]!)) {
            shared--;
        }
    }

    const cut = (rest: string) => (rest.length <= longest ? rest : `${rest.slice(0, longest - 3)}…${rest.slice(-2)}`);
    return new Map(names.map(name => [name, cut(name.slice(shared))]));
}
