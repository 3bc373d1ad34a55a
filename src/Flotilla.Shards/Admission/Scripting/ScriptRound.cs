using System.Text;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Admission.Scripting;

/// <summary>
/// Runs the Redis batches with Lua scripts of one slot at the leader, and replaces each script by its <em>trace</em>: the commands that it
/// has called, which replicas replay. Each batch sees the changes of the batches before it. These changes are dropped in the end: only the
/// log changes records.
/// <para>A slot's <em>mark</em> is a value that changes with every write. Each batch gets a <em>guard</em> that names the mark which it
/// expects, so replicas apply it only to the state that the script has seen (docs/internals/scripts.md).</para>
/// </summary>
/// <remarks>
/// The log may apply the round's first batches while later ones run. That changes only keys and pages which the round has changed too, and
/// therefore does not read from the store. Any other write gives the slot a mark that the round does not know, and the round aborts.
/// </remarks>
internal sealed class ScriptRound(StateMachine machine, ReplicaOptions options, Func<long, long> microsecondsAt)
{
    private const double LongestMs = 10;
    private const double WorkPerMs = 40_000;

    /// <summary>The bytes reserved for the error message of a script that is stopped.</summary>
    private const int ErrorBytes = 1024;

    /// <summary>The most bytes of a guard.</summary>
    private const int GuardBytes = 32;

    private const string RecordsTooLarge = "the records of one command exceed the limit of 16 MiB";

    /// <summary>The changes of earlier scripts count towards a script's limit, so they may use only 1/n of that limit.</summary>
    private const int EarlierChangesDivisor = 64;

    private readonly Dictionary<ReadOnlyMemory<byte>, SubscriberCount> _subscribers = new(Data.SameBytes.Instance);
    private readonly ChangeSet _changes = new(machine.Store);

    // The slot's initial mark, and its mark after each batch. Empty below the format level of guards.
    private readonly HashSet<ulong> _marks = [];
    private ScriptRun? _run;
    private ScriptTrace? _lastTrace; // Null if the last script has not finished, or needs no trace.
    private bool _isAborted; // The log will not make all changes of this round, so no later script may build on them.
    private bool _areRecordsTooLarge; // The records of the last command don't fit into memory together.
    private ulong _batchCount;
    private int _loggedBytes;
    private int _uncountedBytes; // The largest ScriptHost.UncountedBytes of the present batch. A sum could exceed the size of a frame.
    private ulong _nextMark; // The mark that the next batch expects.
    private long _earliestExpiryMs = long.MaxValue; // The first expiry of a record that earlier batches have read or written.
    private bool _usesFieldTtls; // A batch has used a hash in which fields have a TTL.
    private ulong _fieldRemovals; // The slot's count of removals when the round first used such a hash.

    /// <summary>Identifies the round uniquely within its shard.</summary>
    public (Term Term, ulong Number) Name { get; init; }

    /// <summary>The cursors of <c>SCAN</c>, which outlive the round.</summary>
    public ListingCursors Cursors { get; init; } = new();

    /// <summary>The most bytes of a batch with its traces.</summary>
    public int MaxLoggedBytes { get; init; } = RedisBatch.MaxBytes;

    /// <summary>Returns whether the round may keep many pages in memory while it waits for the disk.</summary>
    public Func<bool> MayNeedMuch { get; init; } = static () => true;

    /// <summary>Asks the node to count the subscribers of a channel.</summary>
    public Action<SubscriberCount> Request { get; init; } = static _ => { };

    /// <summary>The limits of the entries that will carry the round's batches.</summary>
    public EntryLimits Limits { get; init; } = EntryLimits.Default;

    /// <summary>Which keys lack free space; null if none does.</summary>
    public IShortage? Shortage { get; init; }

    /// <summary>The time that the round has run, without its pauses.</summary>
    public double UsedMs { get; private set; }

    /// <summary>The memory of the round's changes and its running script, as far as the engine does not bound it.</summary>
    public long HeldBytes => ScriptHost.MemoryOf(_changes) + (_run?.UnsharedBytes ?? 0);

    /// <summary>Whether the round takes no more scripts, so that later ones wait for the next round.</summary>
    public bool IsOver =>
        _isAborted || UsedMs > LongestMs || Math.Max(_loggedBytes, _changes.Bytes) > options.MaxEntryBytes
        || ScriptHost.MemoryOf(_changes) > Limits.BatchBytes / EarlierChangesDivisor;

    /// <summary>What goes into the log for the last batch.</summary>
    public Command Result { get; private set; }

    /// <summary>The <see cref="Work"/> of replaying the traces in <see cref="Result"/>.</summary>
    public long TracedWork { get; private set; }

    /// <summary>The answer for the last batch if it stays out of the log; otherwise null.</summary>
    public CommandResult? Refusal { get; private set; }

    /// <summary>Why the last batch was given up, and must run again in another round; null if it was not.</summary>
    public BusyCause? Outdated { get; private set; }

    /// <summary>Whether later scripts may run in this round before its batches are applied.</summary>
    public bool MayContinue => _marks.Count > 0 && !IsOver;

    /// <summary>Prepares the round for scripts that arrived after its batches were passed on.</summary>
    public ScriptRound Reopen()
    {
        _subscribers.Clear();

        // Once a changed record expires, the store may drop its pages. So the round must give up at the first such expiry (0 means none).
        var expiries = _changes.All.Where(static change => !Data.HiddenRange.Contains(change.Key.Span))
            .Select(static change => change.Record?.ExpiresAtMs ?? 0);
        _earliestExpiryMs = expiries.Where(static expiryMs => expiryMs != 0).Append(_earliestExpiryMs).Min();
        return this;
    }

    /// <summary>Runs a batch. It offers a pause after each turn of a script and each other command.</summary>
    public IEnumerable<Pause> Run(ParsedCommand parsed, long nowMs)
    {
        var command = parsed.Command;
        var batch = parsed.Redis!;
        var slot = parsed.Slot;
        Result = command;
        Refusal = null;
        TracedWork = 0;
        if (machine.SlotRefusal(slot, stale: false) is not null || machine.TryRecall(in command, out _))
        {
            yield break; // Applying the entry yields the refusal or the stored result.
        }

        _batchCount++;
        if (_batchCount == 1)
        {
            _nextMark = machine.Guards.MarkOf(slot);
            _marks.Add(_nextMark);
        }

        var records = new Workspace(machine.Store, _changes)
        {
            Prefix = batch.Head.Prefix,
            IsNoTouch = batch.Head.IsNoTouch,
            Slot = slot,
            NowMs = nowMs,
            Time = machine.Ownership.Time,
            MaxValueBytes = command.MaxValueBytes,
            Level = machine.Level,
            Seed = NextOfGuard(),
            Limits = Limits,
            CountsGrowth = Shortage is null ? null : Shortage.Covers,
            Version = new Version(0, 0, ulong.MaxValue, _batchCount), // A placeholder that no stored record has.
        };

        // The store may change during any pause, and its pages may then no longer match the collections that the round has changed. So
        // before each step the round checks that it can go on.
        using var steps = RunCommands(batch, records).GetEnumerator();
        Outdated = CauseToGiveUp(records);
        while (Outdated is null && steps.MoveNext())
        {
            yield return steps.Current;
            Outdated = CauseToGiveUp(records);
        }

        if (Outdated is not null)
        {
            Abandon();
            _isAborted = true;
        }
    }

    /// <summary>Frees the memory of a script that is under way.</summary>
    public void Abandon()
    {
        _run?.Stop("nobody waits for it");
        _run = null;
    }

    // Why the batch's guard would fail when the batch is applied, so that running it further is pointless. Null if it may still pass.
    private BusyCause? CauseToGiveUp(Workspace records)
    {
        var nowMs = Math.Max(machine.Guards.Holds.TimeOf(records.Slot), records.NowMs);
        var isOvertaken = !_marks.Contains(machine.Guards.MarkOf(records.Slot));
        if (isOvertaken || machine.SlotRefusal(records.Slot, stale: false) is not null || _earliestExpiryMs <= nowMs)
        {
            return BusyCause.OutdatedScript;
        }

        if (HaveFieldsBeenRemoved(records))
        {
            // An overdue script runs again while its slot is held, which also stops the removal of fields.
            return records.UsesFieldTtls ? BusyCause.OverdueScript : BusyCause.OutdatedScript;
        }

        return LogTime.IsExpired(records.DueMs, nowMs) ? BusyCause.OverdueScript : null;
    }

    // Removing expired fields rewrites stored pages, which then may not fit to the pages that the round has changed.
    private bool HaveFieldsBeenRemoved(Workspace records)
    {
        _usesFieldTtls |= records.UsesFieldTtls;
        var removals = machine.Guards.FieldRemovalsIn(records.Slot);
        if (!_usesFieldTtls)
        {
            _fieldRemovals = removals;
        }

        return removals != _fieldRemovals;
    }

    private IEnumerable<Pause> RunCommands(DecodedBatch batch, Workspace records)
    {
        var loggedCommands = batch.Commands.Select(static one => one.Arguments).ToArray();
        var bytes = Result.Value.Length + GuardBytes;
        _uncountedBytes = 0;
        for (var i = 0; i < loggedCommands.Length && !_isAborted; i++)
        {
            var call = new ScriptCall(batch.Commands[i].Command, loggedCommands[i], batch.Head.IsResp2);

            // A pipeline (sub-batch) may end early. Its remaining scripts are left out once the round is over.
            if (call.Command.IsScript && batch.Head.Form == BatchForm.SubBatch && i > 0 && IsOver)
            {
                _isAborted = true;
                break;
            }

            records.BeginCommand(i);
            var otherBytes = bytes - call.Arguments.Sum(static argument => argument.Length);
            var pauses = call.Command.IsScript ? RunScript(call, batch.Head, records, otherBytes) : RunCommand(call, records);
            foreach (var pause in pauses)
            {
                yield return pause;
            }

            if (_areRecordsTooLarge && !call.Command.IsScript && batch.Head.Form != BatchForm.SubBatch)
            {
                Refusal = ExceededLimit.Refusal(RecordsTooLarge);
            }

            if (Refusal is not null)
            {
                // A refused batch stays out of the log. If it may have changed anything here, the round's changes are wrong from now on.
                _isAborted |= i > 0 || records.WrittenBytes > 0 || records.GrownBytes != 0;
                yield break;
            }

            if (call.Command.IsScript && _lastTrace is not null)
            {
                loggedCommands[i] = _lastTrace.ToCommand();
                bytes = otherBytes + ScriptTrace.FrameBytes + _lastTrace.Reply.Length + _lastTrace.Calls.Length;
            }
        }

        // A batch with WATCH may fail when it is applied, and one that is too long is refused.
        var isTooLong = bytes - _uncountedBytes > MaxLoggedBytes;
        _isAborted |= batch.Watched.Count > 0 || isTooLong;
        _loggedBytes += bytes;
        if (isTooLong)
        {
            Refusal = ExceededLimit.Refusal(ExceededLimit.IsTooLongFor(MaxLoggedBytes));
            yield break;
        }

        var head = batch.Head with { Permissions = default, ReportsKeys = false, Guard = NextGuard(records) };
        Result = Result with { Value = RedisBatchCodec.Encode(head, loggedCommands, batch.Watched) };
    }

    // The ScriptGuard.Next of the present batch. It differs for each batch, so it is also the seed of the batch's random picks.
    private ulong NextOfGuard()
    {
        var next = new StableHash(_nextMark);
        next.Add(Name.Term.Value);
        next.Add(Name.Number);
        return next.Value;
    }

    private ScriptGuard NextGuard(Workspace records)
    {
        var guard = new ScriptGuard(_nextMark, NextOfGuard(), records.DueMs);
        _nextMark = machine.Guards.MarkAfter(records.Slot, guard.Next);
        _marks.Add(_nextMark);
        if (records.DueMs != 0)
        {
            _earliestExpiryMs = Math.Min(_earliestExpiryMs, records.DueMs);
        }

        return guard;
    }

    // Runs a command that is not a script, so that later scripts see its changes. Reads are skipped. A write that meets a limit here may
    // still succeed at the replicas. The round's changes would then be incomplete, so the round is aborted.
    private IEnumerable<Pause> RunCommand(ScriptCall call, Workspace records)
    {
        if (call.Command.IsWrite)
        {
            _isAborted = _changes.Bytes > Limits.BatchBytes || records.Steps > Limits.BatchSteps;
            while (!_isAborted && !records.TryRun(call))
            {
                foreach (var pause in Fetch(records))
                {
                    yield return pause;
                }

                _isAborted = _areRecordsTooLarge;
            }

            _isAborted |= records.Exceeded is not null;
            UsedMs += records.LastWork / WorkPerMs;
        }

        yield return Pause.ForOthers;
    }

    private IEnumerable<Pause> RunScript(ScriptCall call, BatchHead head, Workspace records, int otherBytes)
    {
        const int FirstKeyAt = 3; // EVAL script numkeys key...
        var engine = options.Scripts;
        var arguments = call.Arguments;
        var error = "";
        var script = call.Command.Name.StartsWith("evalsha", StringComparison.Ordinal)
            ? engine.Find(Encoding.Latin1.GetString(arguments[1].Span).ToLowerInvariant())
            : Compile(arguments[1].Span, out error);
        if (script is null)
        {
            // A compile error is the script's reply. Without one the hash is unknown, and the client's node resends the script as text.
            var isUnknown = error.Length == 0;
            _isAborted = isUnknown;
            _lastTrace = isUnknown ? null : new(records.NowMs, IsStopped: false, 0, ScriptRun.ErrorOf(error), default);
            yield break;
        }

        var host = new ScriptHost(records, _changes, options)
        {
            Permissions = head.Permissions,
            MayWrite = call.Command.IsWrite && script.Writes != false,
            Growth = Shortage is null ? null : new ScriptGrowth(records, Shortage, script.AllowsOom),
            NowMicroseconds = microsecondsAt(records.Time.ToWall(records.NowMs)),
            CountSubscribers = CountSubscribers,
            MaxLoggedBytes = MaxLoggedBytes,
            OtherLoggedBytes = ErrorBytes + otherBytes,
            Listing = new ScriptListing(machine, _changes, records, Cursors),
            KeyCollector = head.ReportsKeys ? new ScriptKeyCollector(call.Command.KeysOf(arguments)) : null,
        };
        var run = new ScriptRun(engine, script, host, arguments.AsMemory(FirstKeyAt), call.Command.KeysAmong(arguments).Count)
        {
            IsResp2 = head.IsResp2,
            Seed = RandomSeedOf(host.NowMicroseconds, records.Slot),
        };

        _run = run;
        var beforeMs = UsedMs;
        while (_run is not null) // RunOneTurn clears it when the script has ended.
        {
            var state = RunOneTurn(run, host, records.NowMs);
            UsedMs = beforeMs + run.UsedMs;
            foreach (var pause in PausesAfterTurn(state, host, records))
            {
                yield return pause;
            }
        }

        Refusal = host.Growth?.Refusal;
        TracedWork += host.TracedWork;
        _uncountedBytes = Math.Max(_uncountedBytes, host.UncountedBytes);
        _isAborted = _lastTrace!.IsStopped || _lastTrace.Reply.Length > head.ReplyBytes;
        if (_lastTrace.Reply.Length > head.ReplyBytes && head.ReplyBytes < Limits.ReplyBytes)
        {
            _lastTrace = null; // The client's node resends the script with a larger reply limit. Until then the log needs no trace.
        }
    }

    // The slot goes into the upper bits, so that scripts of different slots draw different numbers at the same time.
    private static ulong RandomSeedOf(long nowMicroseconds, Slot slot) =>
        new SplitMix64((ulong)nowMicroseconds + ((ulong)slot.Value << 50)).Next();

    private IEnumerable<Pause> PausesAfterTurn(ScriptState state, ScriptHost host, Workspace records)
    {
        if (state != ScriptState.Waiting)
        {
            return [Pause.ForOthers];
        }

        // A command that can pause midway says why it waits. Any other command waits for records from the disk.
        return host.Pause is { } pauseOfCommand ? [pauseOfCommand] : Fetch(records);
    }

    // The scripts of a round share the count of a channel.
    private SubscriberCount CountSubscribers(ReadOnlyMemory<byte> channel)
    {
        if (!_subscribers.TryGetValue(channel, out var count))
        {
            count = _subscribers[channel] = new SubscriberCount(channel);
            Request(count);
        }

        return count;
    }

    private Script? Compile(ReadOnlySpan<byte> text, out string error)
    {
        var beganMs = options.Scripts.ClockMs();
        var script = options.Scripts.Compile(text, out error);
        UsedMs += options.Scripts.ClockMs() - beganMs;
        return script;
    }

    // Runs the script for one turn. If it has finished or exceeded a limit, this sets _lastTrace and clears _run.
    private ScriptState RunOneTurn(ScriptRun run, ScriptHost host, long nowMs)
    {
        var state = _areRecordsTooLarge ? ScriptState.Stopped : run.Continue();
        _lastTrace = state == ScriptState.Done ? host.End(run.Reply.Span) : null;
        var exceededLimit = _areRecordsTooLarge ? RecordsTooLarge : host.Exceeded;
        if (exceededLimit is not null)
        {
            run.Stop(exceededLimit);
            state = ScriptState.Stopped;
        }

        if (state == ScriptState.Stopped)
        {
            _lastTrace = new(nowMs, IsStopped: true, 0, run.Reply, default);
        }

        _run = _lastTrace is null ? run : null;
        return state;
    }

    // Waits for the records that the last command lacked. It first measures them, and gives up if they don't fit into memory together. Then
    // it fetches them. It pauses at least once, since a command may also wait for a key range.
    private IEnumerable<Pause> Fetch(Workspace records)
    {
        // Up to two records always fit, so they need not be measured.
        var named = new NamedRecords(records.Named.Count > 2 ? records.Named : []);
        var hasPaused = false;
        while (!named.TryMeasure(machine.Store, DataRun.MaxBytes))
        {
            yield return Pause.ForRecords;
            hasPaused = true;
        }

        _areRecordsTooLarge = named.Bytes > DataRun.MaxBytes;
        if (_areRecordsTooLarge)
        {
            yield break;
        }

        var needsMuch = records.NeedsMuch || named.Bytes > DataRun.MuchBytes;
        while (!TryFetchLacking(records, needsMuch) || !hasPaused)
        {
            yield return Pause.ForRecords;
            hasPaused = true;
        }
    }

    // A command that needs much memory fetches nothing until its round is allowed to use that much.
    private bool TryFetchLacking(Workspace records, bool needsMuch)
    {
        var mayFetch = !needsMuch || MayNeedMuch();
        return mayFetch && machine.Store.Fetch(records.Lacking);
    }
}
