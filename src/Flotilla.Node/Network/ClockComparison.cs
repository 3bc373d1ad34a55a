using System.Globalization;
using Flotilla.Contracts.Http;
using Flotilla.Shards.Hosting;

namespace Flotilla.Node.Network;

/// <summary>A pure function that finds the clocks that are wrong.</summary>
public static class ClockComparison
{
    /// <summary>The tolerated clock skew. NTP keeps clocks within a few milliseconds of each other.</summary>
    public const long LimitMs = PeerClocks.ToleranceMs;

    /// <summary>The shell command that enables time synchronization.</summary>
    public const string Command = "timedatectl set-ntp true";

    /// <summary>
    /// Returns a problem for each wrong clock. If a majority of the clocks agrees, the others are wrong. Without a majority it is unknown
    /// which clock is wrong, so a single problem is returned, under the name of the clock that is furthest behind.
    /// </summary>
    /// <param name="clocks">How far each process's clock is ahead of a common reference clock.</param>
    public static IReadOnlyList<(string Name, StatusProblem Problem)> Of(IEnumerable<(string Name, long AheadMs)> clocks)
    {
        var sorted = clocks.OrderBy(static clock => clock.AheadMs).ThenBy(static clock => clock.Name, StringComparer.Ordinal).ToArray();
        if (sorted.Length < 2)
        {
            return [];
        }

        var spreadMs = sorted[^1].AheadMs - sorted[0].AheadMs;
        if (spreadMs <= LimitMs)
        {
            return [];
        }

        // Find the largest group of clocks that agree. Each clock begins a group with the clocks that are at most the limit ahead of it.
        var agreeing = sorted.Select(first => Array.FindAll(sorted, other => other.AheadMs - first.AheadMs is >= 0 and <= LimitMs))
            .MaxBy(static group => group.Length)!;
        var isMajority = agreeing.Length * 2 > sorted.Length;
        if (!isMajority)
        {
            return [(sorted[0].Name, Warning(
                node: null,
                $"The clocks of {sorted[0].Name} and {sorted[^1].Name} differ by {Span(spreadMs)}, so "
                    + "locks, other records and tokens may expire too early or too late. "
                    + "Start time synchronization (NTP) on both machines."))];
        }

        // The median of that majority counts as the right time.
        var medianMs = agreeing[agreeing.Length / 2].AheadMs;
        return
        [
            .. sorted
                .Where(clock => Math.Abs(clock.AheadMs - medianMs) > LimitMs)
                .Select(clock => (clock.Name, WrongClock(clock.Name, clock.AheadMs - medianMs))),
        ];
    }

    private static StatusProblem WrongClock(string name, long aheadMs) => Warning(
        name,
        $"The clock of {name} is {Span(Math.Abs(aheadMs))} {(aheadMs > 0 ? "ahead of" : "behind")} "
            + "the others, so locks, other records and tokens may expire too early or too late. "
            + "Start time synchronization (NTP) on its machine.");

    private static StatusProblem Warning(string? node, string text) =>
        new(StatusProblem.Warning, text, Command) { Kind = StatusKinds.ClockSkew, Node = node };

    /// <summary>A duration in words. It is rounded, so that nodes that measure a little differently say the same.</summary>
    internal static string Span(long ms) => Math.Round(ms / 60_000.0) switch
    {
        < 2 => string.Create(CultureInfo.InvariantCulture, $"{ms / 1000.0:0.0} s"),
        < 120 and var minutes => string.Create(CultureInfo.InvariantCulture, $"{minutes} minutes"),
        var minutes => string.Create(CultureInfo.InvariantCulture, $"{minutes / 60:#,0} hours"),
    };
}
