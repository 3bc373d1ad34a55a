using System.Text;
using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Redis.Notifications;
using Flotilla.Scripts;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission.Scripting;

/// <summary>
/// Executes the Redis commands that one Lua script calls (<c>redis.call</c>), after checking permissions and limits.
/// <para>Only the leader runs a script, on uncommitted changes that are discarded afterwards. What goes into the log is the script's
/// <em>trace</em> (<see cref="ScriptTrace"/>): the commands that have changed records, and the reply. This class collects the trace, and
/// every replica replays it. A <em>guard</em> lets replicas check that the slot is still as the script saw it.</para>
/// </summary>
internal sealed class ScriptHost(Workspace records, ChangeSet changes, ReplicaOptions options) : IScriptHost
{
    private const int MaxMessages = 10_000;
    private const int BytesAroundMessage = 24; // The most that a trace adds to a message: the command's name, and two numbers.
    private const int MaxChanges = 250_000;
    private const int BytesPerChange = 200;
    private const long MicrosecondsPerSecond = 1_000_000;
    private const string NoPermission = "ERR ACL failure in script: No permissions to access a ";
    private const string OtherSlot = "Script attempted to access keys that do not hash to the same slot. Declare a key and give all "
        + "one hash tag, or use a database, where any keys go together: SELECT 1, or --resp-database";

    private readonly EncodedWriter _tracedCalls = new(256);
    private readonly EncodedWriter _reply = new(32);
    private StableHash _digest = new(0);
    private int _publishedMessages;
    private bool _hasWritten;

    // The name of the last command if Redis has that command and Flotilla does not; otherwise null.
    private string? _unsupportedCommand;

    // The text of the limit that a command has exceeded; null if none has.
    private string? _exceededLimit;

    // The current command, if it is one that can pause midway (see AsPausingCommand); otherwise null.
    private IEnumerator<Pause>? _pausingCommand;

    // The work of the current command since its last pause.
    private long _work;

    /// <summary>The keys and channels that the script's user may access, encoded as <see cref="ScriptPermissions"/>.</summary>
    public required ReadOnlyMemory<byte> Permissions { get; init; }

    public required bool MayWrite { get; init; }

    /// <summary>Checks the script's growth while its shard lacks free space; otherwise null.</summary>
    public required ScriptGrowth? Growth { get; init; }

    /// <summary>What <c>TIME</c> answers.</summary>
    public required long NowMicroseconds { get; init; }

    /// <summary>The maximum size of the script's batch in the log, in bytes.</summary>
    public required int MaxLoggedBytes { get; init; }

    /// <summary>The size of the batch without this script's trace, in bytes.</summary>
    public required int OtherLoggedBytes { get; init; }

    /// <summary>Lists keys at the leader alone.</summary>
    public required ScriptListing Listing { get; init; }

    /// <summary>Asks for the subscribers of a channel.</summary>
    public required Func<ReadOnlyMemory<byte>, SubscriberCount> CountSubscribers { get; init; }

    /// <summary>Collects the keys for the reply; null unless the batch asks for them.</summary>
    public ScriptKeyCollector? KeyCollector { get; init; }

    /// <summary>
    /// Why the current command has paused midway. Null if it can't do so; it then waits only for the records that the workspace lacks.
    /// </summary>
    public Pause? Pause => _pausingCommand?.Current;

    /// <inheritdoc/>
    public long LastSteps => _work + Listing.Work;

    /// <summary>The <see cref="Work"/> of the commands in the trace, which each replica will repeat.</summary>
    public long TracedWork { get; private set; }

    /// <summary>The approximate memory of the uncommitted changes and of the trace.</summary>
    public long HeldBytes => MemoryOf(changes) + (2L * TraceBytes);

    /// <summary>
    /// The bytes of the trace that do not count towards <see cref="MaxLoggedBytes"/>. Only a message's channel and text count, and
    /// not the command around them.
    /// </summary>
    public int UncountedBytes => _publishedMessages * BytesAroundMessage;

    /// <summary>Why the script must be stopped; null if it need not.</summary>
    public string? Exceeded
    {
        get
        {
            if (TraceBytes - UncountedBytes + OtherLoggedBytes > MaxLoggedBytes)
            {
                return $"its commands, messages and reply exceed the limit of {MaxLoggedBytes >> 20} MiB";
            }

            if (changes.Bytes > records.Limits.BatchBytes)
            {
                return $"its writes exceed the limit of {records.Limits.BatchMebibytes} MiB";
            }

            if (changes.Count > MaxChanges)
            {
                return $"its writes exceed the limit of {MaxChanges} keys and pages";
            }

            if (_publishedMessages > MaxMessages)
            {
                return $"its messages exceed the limit of {MaxMessages}";
            }

            if (Growth is { Refusal: not null })
            {
                return "there is no room for its writes";
            }

            return _exceededLimit ?? Listing.Exceeded;
        }
    }

    private int TraceBytes => ScriptTrace.FrameBytes + _tracedCalls.Length + _reply.Length;

    private bool LogsReads => options.AuditsScripts;

    /// <summary>The approximate memory of uncommitted changes.</summary>
    public static long MemoryOf(ChangeSet changes) => changes.Bytes + ((long)changes.Count * BytesPerChange);

    /// <summary>
    /// Runs a command of the script. False if the command has paused, and must be called again later, or if the script has
    /// <see cref="Exceeded"/> a limit.
    /// </summary>
    public bool TryCall(ReadOnlyMemory<byte>[] command, bool isResp2, bool usesReply, out ReadOnlyMemory<byte> reply)
    {
        reply = default;
        _work = 0;
        Listing.Work = 0;
        var found = ScriptCommands.Find(command[0].Span);
        var isUnsupported = found is null && ScriptCommands.IsMissing(command[0]);
        _unsupportedCommand = isUnsupported ? Encoding.ASCII.GetString(command[0].Span) : null;
        var refusal = found is null ? ScriptCommands.RefusalOf(command[0]) : RefusalOf(found, command);
        if (refusal is not null)
        {
            reply = Encoding.ASCII.GetBytes($"-{refusal}\r\n");
            return true;
        }

        var call = new ScriptCall(found!, command, isResp2);

        // A command that has paused midway comes here again, and is then only continued. The checks run when a command begins.
        if (_pausingCommand is null)
        {
            _exceededLimit = ExceededLimitOf(call.Command, command);
            Growth?.BeforeCall(in call);
            if (Exceeded is null)
            {
                _pausingCommand = AsPausingCommand(call, usesReply)?.GetEnumerator();
            }
        }

        if (Exceeded is not null)
        {
            return false;
        }

        var hasFinished = _pausingCommand is null ? TryRun(in call) : !_pausingCommand.MoveNext();
        if (!hasFinished)
        {
            return false;
        }

        _pausingCommand = null;
        _hasWritten |= call.Command.IsWrite;
        KeyCollector?.Note(call.Command, command);
        Growth?.AfterCall(in call);
        reply = records.Reply.Last;
        return Exceeded is null;
    }

    /// <summary>Whether the user may run a command. Null if the command is unknown, or has a wrong number of arguments.</summary>
    public bool? Allows(ReadOnlyMemory<byte>[] command) =>
        ScriptCommands.Find(command[0].Span) is { } found && found.Accepts(command.Length) ? HasPermissions(found, command) : null;

    /// <summary>The trace of a script that is done. It counts only if nothing is <see cref="Exceeded"/> afterwards.</summary>
    public ScriptTrace End(ReadOnlySpan<byte> reply)
    {
        // A script may call an unsupported command and handle the error. But if it ends with an error reply (which begins with '-') right
        // after that call, it has failed only because Flotilla lacks the command. It is then stopped, so that its writes are discarded.
        if (_hasWritten && _unsupportedCommand is not null && reply.StartsWith("-"u8))
        {
            _exceededLimit = $"scripts cannot call {_unsupportedCommand.ToUpperInvariant()}";
        }

        if (KeyCollector?.Keys is { } keys)
        {
            ScriptReply.AddKeys(_reply, keys);
        }

        Growth?.End();
        _reply.Append(reply);
        return new ScriptTrace(records.NowMs, IsStopped: false, LogsReads ? _digest.Value : 0, _reply.Written, _tracedCalls.Written);
    }

    // Runs a command of the interpreter, and notes it for the trace. False if it has requested records from the disk.
    private bool TryRun(in ScriptCall call)
    {
        // The trace omits the reads, which may draw random numbers too. So each call notes how many were drawn before it.
        var randomsDrawnBefore = records.Picks;
        var hasRun = records.TryRun(call);
        _work += records.LastWork;
        if (!hasRun)
        {
            _exceededLimit = null;
            return false;
        }

        _exceededLimit = records.Exceeded;

        // The reply to TIME is filled in here, and is not traced. Other calls are traced if they have an effect, or if reads are logged.
        if (call.Command.Name == "time")
        {
            records.Reply.Bytes(Encoding.ASCII.GetBytes($"{NowMicroseconds / MicrosecondsPerSecond}"));
            records.Reply.Bytes(Encoding.ASCII.GetBytes($"{NowMicroseconds % MicrosecondsPerSecond}"));
        }
        else if (LogsReads || records.HasChanged || ReachesSubscribers(call.Command))
        {
            ScriptTrace.AddCall(_tracedCalls, call with { Picks = randomsDrawnBefore });
            _digest.Add(records.Reply.Last.Span);
            TracedWork += records.LastWork;
        }

        return true;
    }

    // Whether a command can cause a pub/sub message without changing a record. Redis announces an LTRIM even if it removes nothing.
    private bool ReachesSubscribers(DataCommand command) =>
        ReferenceEquals(command, DataCommand.Publish)
        || (command.Name == "ltrim" && options.Channels?.Notified.HasFlag(KeyEventKinds.Lists) == true);

    // Some commands may take long, or wait for other nodes. This returns such a command as an iterator that yields its pauses, and writes
    // its reply at the end. Null for all other commands.
    private IEnumerable<Pause>? AsPausingCommand(ScriptCall call, bool usesReply) => call.Command.Name switch
    {
        "publish" or "spublish" => Publish(ScriptCommands.ChannelOf(call.Command, call.Arguments), call.Arguments[2], usesReply),
        "del" or "unlink" when call.Arguments.Length > 2 => Delete(call.Command, call.Arguments[1..]),
        "flushdb" => FlushDatabase(call.Arguments),
        "scan" => Listing.Scan(call.Arguments),
        "keys" => Listing.Keys(call.Arguments[1]),
        "dbsize" => Listing.Count(),
        _ => null,
    };

    // The message is sent after the commit. Other nodes are queried only if the script uses the subscriber count.
    private IEnumerable<Pause> Publish(ReadOnlyMemory<byte> channel, ReadOnlyMemory<byte> message, bool usesReply)
    {
        _ = TryRun(new ScriptCall(DataCommand.Publish, DataCommand.ArgumentsToPublish(channel, message), IsResp2: true));
        _publishedMessages++;
        var count = usesReply && options.Channels is not null ? CountSubscribers(channel) : null;
        while (count is { Answer: null })
        {
            yield return State.Pause.ForSubscribers;
        }

        BeginReply().Number(count?.Answer ?? 0);
    }

    // Deletes one key at a time, so that the records need not be in memory together, and the trace has only the keys that existed.
    private IEnumerable<Pause> Delete(DataCommand command, IReadOnlyList<ReadOnlyMemory<byte>> keys)
    {
        ReadOnlyMemory<byte> name = Encoding.ASCII.GetBytes(command.Name);
        var count = 0;
        for (var i = 0; i < keys.Count && Exceeded is null; i++)
        {
            while (!TryRun(new ScriptCall(command, [name, keys[i]], IsResp2: true)))
            {
                records.Prefetch(keys.Skip(i).Take(ChecksummedStore.FetchedTogether).Select(static key => key.ToArray()));
                yield return State.Pause.ForRecords;
            }

            count += records.Found;
            if (_work > ScriptListing.WorkPerStep)
            {
                yield return State.Pause.ForOthers;
            }
        }

        BeginReply().Number(count);
    }

    private IEnumerable<Pause> FlushDatabase(ReadOnlyMemory<byte>[] arguments)
    {
        var isValid = arguments.Length == 1 || (arguments.Length == 2 && IsOptionOfFlush(arguments[1].Span));
        if (!isValid)
        {
            BeginReply().Error(DataErrors.Syntax);
            yield break;
        }

        // If the list is truncated, deleting its keys exceeds a limit, which stops the script.
        var keys = new List<ReadOnlyMemory<byte>>();
        foreach (var pause in Listing.List(keys, MaxChanges, MaxLoggedBytes))
        {
            yield return pause;
        }

        foreach (var pause in Delete(DataCommand.Find("del"u8)!, keys))
        {
            yield return pause;
        }

        BeginReply().Ok();

        static bool IsOptionOfFlush(ReadOnlySpan<byte> word) =>
            Ascii.EqualsIgnoreCase(word, "sync"u8) || Ascii.EqualsIgnoreCase(word, "async"u8);
    }

    private ReplyWriter BeginReply()
    {
        records.Reply.Begin(RedisBatch.MaxReplyBytes);
        return records.Reply;
    }

    // The error with which Redis would refuse the command too; null for none. The script may catch such an error.
    private string? RefusalOf(DataCommand command, ReadOnlyMemory<byte>[] arguments)
    {
        if (!command.Accepts(arguments.Length))
        {
            return "ERR Wrong number of args calling Redis command from script";
        }

        if (command.IsWrite && !MayWrite)
        {
            return "ERR Write commands are not allowed from read-only scripts.";
        }

        if (!HasPermissions(command, arguments))
        {
            return NoPermission + (ScriptCommands.Publishes(command) ? "channel" : "key");
        }

        return null;
    }

    // Why a command can't run, although a single Redis would run it. That stops the script.
    private string? ExceededLimitOf(DataCommand command, ReadOnlyMemory<byte>[] arguments)
    {
        if (command.Level > records.Level)
        {
            return $"{command.Name.ToUpperInvariant()} needs format level {command.Level}: flotilla upgrade finish";
        }

        if (command.IsOfDatabase && !records.IsDatabase)
        {
            return "in a script this command needs a database: SELECT 1, or --resp-database";
        }

        if (command.Name == "copy" && NamesOtherDatabase(arguments))
        {
            return "COPY stays within its database";
        }

        var longestKey = (command.MayAdd ? options.MaxKeyBytes : ReplicaOptions.LongestKeyBytes) - records.Prefix.Length;
        var keys = command.KeysAmong(arguments);
        for (var at = 1; at < arguments.Length; at++)
        {
            var isChannel = at == 1 && ScriptCommands.Publishes(command);
            var longestOther = isChannel ? options.MaxKeyBytes : records.MaxValueBytes;
            var longest = keys.Contains(at) ? longestKey : longestOther;
            if (arguments[at].Length > longest || at >= RedisBatch.MaxArguments)
            {
                return $"a key has up to {options.MaxKeyBytes} bytes, a value up to {records.MaxValueBytes}, "
                    + $"and a command up to {RedisBatch.MaxArguments} arguments";
            }

            if (keys.Contains(at) && !records.IsDatabase && RefusalOfShardedKey(arguments[at]) is { } refusal)
            {
                return refusal;
            }
        }

        return null;
    }

    private string? RefusalOfShardedKey(ReadOnlyMemory<byte> key) =>
        RedisDatabase.RefusalOf(key.Span) ?? (records.MayUse(key) ? null : OtherSlot);

    private bool NamesOtherDatabase(ReadOnlyMemory<byte>[] copy)
    {
        // In COPY source destination DB number, the number is argument 4 at the earliest.
        for (var at = 4; at < copy.Length; at++)
        {
            if (Ascii.EqualsIgnoreCase(copy[at - 1].Span, "db"u8) && IntegerText.TryParse(copy[at].Span, out var number)
                && number != RedisDatabase.NumberOf(records.Prefix.Span))
            {
                return true;
            }
        }

        return false;
    }

    private bool HasPermissions(DataCommand command, ReadOnlyMemory<byte>[] arguments)
    {
        if (ScriptCommands.Publishes(command))
        {
            return !HiddenRange.Contains(arguments[1].Span) && ScriptPermissions.AllowChannel(Permissions, arguments[1].Span);
        }

        return Permissions.IsEmpty || command.NeededPermissions(arguments).All(permission =>
            ScriptPermissions.Allow(Permissions, permission.IsWrite, RedisDatabase.KeyOf(records.Prefix, permission.Prefix).Span));
    }
}
