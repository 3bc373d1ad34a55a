using Flotilla.Data.Cache;
using Flotilla.Registers;
using Flotilla.Shards.Epochs;

namespace Flotilla.Shards;

/// <content>
/// Waits for records that are not in memory (docs/internals/storage.md). Whatever lacks one has changed nothing yet, and tries again in
/// the flush after an answer from the disk. Only then are records evicted. Who gets no turn in that flush may have to ask again.
/// </content>
public sealed partial class Replica
{
    private readonly HeldCalls _fetching = new(); // requests for the registers
    private bool _hasFetched;

    /// <summary>The cache in front of the records on disk; null if all are in memory. Another one after a snapshot was installed.</summary>
    public RecordCache? Cache => _machine.Store.Cache;

    /// <summary>One of <see cref="ReplicaOutput.Reads"/> has succeeded.</summary>
    public void RecordsFetched(RecordRead read)
    {
        ArgumentNullException.ThrowIfNull(read);
        if (read.Cache == Cache)
        {
            read.Cache.Fill(read);
            _hasFetched = true;
        }
    }

    private void RetryAfterFetch(ClockReading clock)
    {
        if (!_hasFetched)
        {
            return;
        }

        _reads.Fetched();
        _moves.Stir();
        _registers.Step(new RegisterInput.Fetched(), clock);
        for (var n = _fetching.Count; n > 0 && _fetching.TryTake(out var call); n--)
        {
            Route(call, Way, clock);
        }

        _fetching.Emptied();
    }

    private void TendCache()
    {
        _hasFetched = false;
        Cache?.TakeReads(_output.Reads);
        Cache?.Evict();
    }
}
