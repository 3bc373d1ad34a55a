using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Executes a <see cref="RedisBatch"/> (a pipeline or a <c>MULTI</c> transaction) while a log entry is applied. It first checks the keys of
/// <c>WATCH</c>, and refuses the batch if one has changed. A batch may pause, for the disk or to let other work run. This class then keeps
/// the batch, and the next call continues it.
/// </summary>
internal sealed class RedisExecutor(StateMachine machine, EntryContext entry)
{
    // All batches use one workspace, so that a short command allocates little.
    private readonly Workspace _records = new(machine.Store, entry.Changes)
    {
        Prefix = default,
        Slot = default,
        NowMs = 0,
        MaxValueBytes = 0,
        Version = Version.None,
        PageMemory = entry.PageMemory,
    };

    private int _bytesUpToLastChange;

    /// <summary>The Redis batch that has begun, and not ended; null for none.</summary>
    public RedisBatchRun? Paused { get; private set; }

    /// <summary>Begins a batch, or continues the paused one. Returns its result; null if it has paused.</summary>
    public CommandResult? Execute(in ParsedCommand parsed, in CommandTerms terms, Destination destination)
    {
        var batch = parsed.Redis!;
        if (Paused is null && RefusalOf(batch, in terms) is { } refusal)
        {
            return refusal;
        }

        var run = Paused ?? new RedisBatchRun(entry, batch, WorkspaceFor(in parsed, in terms), destination, terms.ReplySpace);
        do
        {
            if (run.RunNext() is { } result)
            {
                Paused = null;
                _bytesUpToLastChange = run.BytesUpToLastChange;
                entry.Changes.Clear();
                _records.Reset();
                if (batch.Head.Guard is { } guard && run.HasRunWhole)
                {
                    machine.Guards.NoteWhole(parsed.Slot, guard);
                }

                return result;
            }
        }
        while (!entry.MustPause && !run.IsFetching);

        Paused = run;
        return null;
    }

    /// <summary>
    /// The part of the last result of <see cref="Execute"/> that a session must store. A retry treats the commands after the last change as
    /// not run, which is harmless because they changed nothing.
    /// </summary>
    public ReadOnlyMemory<byte> UpToLastChange(in CommandResult result) =>
        result.Code == ResultCode.Ok ? result.Value[..Math.Min(_bytesUpToLastChange, result.Value.Length)] : result.Value;

    private static ulong HashOf(Version version)
    {
        var hash = new StableHash(version.Counter);
        hash.Add(version.Sub);
        return hash.Value;
    }

    private CommandResult? RefusalOf(DecodedBatch batch, in CommandTerms terms)
    {
        for (var i = 0; i < batch.Watched.Count; i++)
        {
            var (key, expected) = batch.Watched[i];
            var present = machine.Writer.TryFind(key, terms.NowMs, out var record) ? record.Version : Version.None;

            // For a key that was missing at its WATCH, `expected` is no version, but the moment of the WATCH. The key must still be
            // missing.
            var required = WatchMoment.Is(batch.Head, expected) ? Version.None : expected;
            if (present != required)
            {
                return new CommandResult(ResultCode.VersionMismatch, present, default);
            }
        }

        // The leader marks a batch as aborted if a watched key that was missing may have been written since the WATCH.
        if (batch.Head.Form == BatchForm.Aborted)
        {
            return CommandResult.Of(ResultCode.VersionMismatch);
        }

        return terms.Database == RangeFetch.TooLarge ? ExceededLimit.Refusal(ExceededLimit.ListsTooMuch) : null;
    }

    private Workspace WorkspaceFor(in ParsedCommand parsed, in CommandTerms terms)
    {
        var head = parsed.Redis!.Head;
        _records.Prefix = head.Prefix;
        _records.IsNoTouch = head.IsNoTouch;
        _records.Slot = parsed.Slot;
        _records.NowMs = ScriptTrace.TimeOf(parsed.Redis) ?? terms.NowMs;
        _records.LogTimeMs = terms.NowMs;
        _records.Time = machine.Ownership.Time;
        _records.MaxValueBytes = parsed.Command.MaxValueBytes;
        _records.Version = terms.Version;
        _records.Seed = head.Guard?.Next ?? HashOf(terms.Version); // The leader does not know the version yet when it runs a script.
        _records.Level = machine.Level;
        _records.Limits = entry.Budget.Limits;
        _records.KeyEvents = machine.KeyEvents;
        _records.Reply.IsResp2 = head.IsResp2;
        if (terms.Database == RangeFetch.Ready)
        {
            _records.StoredKeys = entry.Changes.StoredKeysOf(head.Prefix.Span, entry.Budget.Limits);
        }

        return _records;
    }
}
