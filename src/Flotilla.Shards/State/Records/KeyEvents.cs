using Flotilla.Redis.Notifications;

namespace Flotilla.Shards.State.Records;

/// <summary>Collects the Redis keyspace notifications that the current log entry causes. Not part of the replicated state.</summary>
/// <param name="wanted">The kinds that are kept.</param>
internal sealed class KeyEvents(KeyEventKinds wanted)
{
    /// <summary>The events of committed changes, in their order.</summary>
    public List<KeyEvent> Committed { get; } = [];

    public bool Wants(KeyEventKinds kind) => (wanted & kind) != KeyEventKinds.None;

    /// <summary>Adds an event that no Redis command has caused. The key is copied.</summary>
    public void Add(KeyEventKinds kind, string name, ReadOnlySpan<byte> key)
    {
        if (Wants(kind))
        {
            Committed.Add(new KeyEvent(kind, name, key.ToArray()));
        }
    }
}
