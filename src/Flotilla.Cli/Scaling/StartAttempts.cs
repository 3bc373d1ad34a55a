namespace Flotilla.Cli.Scaling;

/// <summary>Counts how often each node was started. A node that does not come up is started less and less often.</summary>
internal sealed class StartAttempts
{
    private static readonly TimeSpan FirstBackoff = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan MaxBackoff = TimeSpan.FromMinutes(5);

    private readonly Dictionary<string, (int Count, TimeSpan Last)> _attempts = new(StringComparer.Ordinal);

    /// <summary>Why a node is not running; null if it was not started yet.</summary>
    /// <param name="node">Its name.</param>
    /// <param name="lastLine">The last line of its output.</param>
    public string? ProblemOf(string node, string? lastLine) => _attempts.ContainsKey(node)
        ? $"{node} exited after it was started. It will be restarted after a longer wait each time. Its last line: {lastLine}"
        : null;

    /// <summary>Decides whether to start a node that is not running. If true, this counts as an attempt.</summary>
    /// <param name="node">Its name.</param>
    /// <param name="now">The time since any fixed moment.</param>
    public bool Begin(string node, TimeSpan now)
    {
        var (count, lastAttemptAt) = _attempts.GetValueOrDefault(node);
        var doublings = Math.Clamp(count - 1, 0, 10); // The upper bound only keeps the shift from overflowing.
        var backoffTicks = Math.Min(MaxBackoff.Ticks, FirstBackoff.Ticks << doublings);
        if (count > 0 && (now - lastAttemptAt).Ticks < backoffTicks)
        {
            return false;
        }

        _attempts[node] = (count + 1, now);
        return true;
    }

    /// <summary>Forgets the attempts of nodes that are in the cluster.</summary>
    public void Forget(IEnumerable<NodeInfo> nodes)
    {
        foreach (var node in nodes)
        {
            _ = _attempts.Remove(node.Name);
        }
    }
}
