using Flotilla.Raft;

namespace Flotilla.Node.Network;

/// <summary>
/// Suppresses repeated log messages, for example when nodes of another cluster connect to this node every second. Thread-safe.
/// </summary>
internal sealed class Complaints
{
    private const double RepeatAfterMs = 60_000;
    private const int MaxMessages = 256;

    private readonly Lock _gate = new();
    private readonly Dictionary<string, Instant> _loggedAt = new(StringComparer.Ordinal);

    /// <summary>Returns true if the message was not logged within the last minute. It then counts as logged now.</summary>
    public bool IsDue(string message, Instant now)
    {
        lock (_gate)
        {
            if (_loggedAt.TryGetValue(message, out var last) && now.MsSince(last) < RepeatAfterMs)
            {
                return false;
            }

            if (_loggedAt.Count >= MaxMessages)
            {
                _loggedAt.Clear();
            }

            _loggedAt[message] = now;
            return true;
        }
    }
}
