using System.Text;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission.Scripting;

/// <summary>Checks and runs the commands of one script at the leader, and collects its <see cref="ScriptTrace"/>.</summary>
internal sealed class ScriptHost(Workspace records, ChangeSet changes, ReplicaOptions options) : IScriptHost
{
    private const int MaxMessages = 10_000;
    private const long MicrosecondsPerSecond = 1_000_000;
    private const string NoRight = "ERR ACL failure in script: No permissions to access a ";
    private const string OtherSlot = "Script attempted to access keys that do not hash to the same slot. Declare a key and give all "
        + "one hash tag, or use a database, where any keys go together: SELECT 1, or --resp-database";

    private readonly EncodedWriter _calls = new(256);
    private readonly EncodedWriter _reply = new(32);
    private StableHash _digest = new(0);
    private int _messages;
    private bool _hasWritten;
    private string? _missing; // The name of the last command, if only Redis has it.
    private string? _limit; // The one that a command has met.

    /// <summary>See <see cref="ScriptRights"/>.</summary>
    public required ReadOnlyMemory<byte> Rights { get; init; }

    public required bool MayWrite { get; init; }

    /// <summary>Judges the script while its shard lacks room; otherwise null.</summary>
    public required ScriptGrowth? Growth { get; init; }

    /// <summary>What <c>TIME</c> answers.</summary>
    public required long NowMicroseconds { get; init; }

    /// <summary>The room for its trace in the log entry.</summary>
    public required int MaxTraceBytes { get; init; }

    public long LastSteps => records.LastWork;

    public long HeldBytes => changes.Bytes + (2L * TraceBytes);

    /// <summary>Why the script must be stopped; null if it need not.</summary>
    public string? Exceeded =>
        TraceBytes > MaxTraceBytes ? "its commands, messages and reply exceed the limit of 4 MiB"
        : changes.Bytes > records.Limits.BatchBytes ? "its writes exceed the limit of 16 MiB"
        : _messages > MaxMessages ? $"its messages exceed the limit of {MaxMessages}"
        : Growth is { IsRefused: true } ? "there is no room for its writes"
        : _limit;

    private int TraceBytes => ScriptTrace.FrameBytes + _calls.Length + _reply.Length;

    public bool TryCall(ReadOnlyMemory<byte>[] command, bool isResp2, out ReadOnlyMemory<byte> reply)
    {
        reply = default;
        var known = ScriptCommands.Find(command[0].Span);
        _missing = known is null && ScriptCommands.IsMissing(command[0]) ? Encoding.ASCII.GetString(command[0].Span) : null;
        if ((known is null ? ScriptCommands.RefusalOf(command[0]) : RefusalOf(known, command)) is { } refusal)
        {
            reply = Encoding.ASCII.GetBytes($"-{refusal}\r\n");
            return true;
        }

        var call = new ScriptCall(known!, command, isResp2);
        _limit = LimitOf(call.Command, command);
        Growth?.BeforeCall(in call);
        if (Exceeded is not null || !records.TryRun(call))
        {
            return false;
        }

        _limit = records.Exceeded;
        _hasWritten |= call.Command.IsWrite;
        Growth?.AfterCall(in call);
        Note(in call);
        reply = records.Reply.Last;
        return Exceeded is null;
    }

    public bool? Allows(ReadOnlyMemory<byte>[] command) =>
        ScriptCommands.Find(command[0].Span) is { } known && known.Accepts(command.Length) ? HasRights(known, command) : null;

    /// <summary>The trace of a script that is done. It counts only if nothing is <see cref="Exceeded"/> afterwards.</summary>
    public ScriptTrace End(ReadOnlySpan<byte> reply)
    {
        // A script may probe for a command. But one that has failed for it must not stay half done.
        if (_hasWritten && _missing is not null && reply.StartsWith("-"u8))
        {
            _limit = $"scripts cannot call {_missing.ToUpperInvariant()}";
        }

        Growth?.End();
        _reply.Append(reply);
        return new ScriptTrace(records.NowMs, IsStopped: false, _digest.Value, _reply.Written, _calls.Written);
    }

    private void Note(in ScriptCall call)
    {
        switch (call.Command.Name)
        {
            case "time":
                records.Reply.Bytes(Encoding.ASCII.GetBytes($"{NowMicroseconds / MicrosecondsPerSecond}"));
                records.Reply.Bytes(Encoding.ASCII.GetBytes($"{NowMicroseconds % MicrosecondsPerSecond}"));
                break;
            case "publish":
                ScriptReply.AddMessage(_reply, call.Arguments[1].Span, call.Arguments[2].Span);
                _messages++;
                break;
            default:
                ScriptTrace.AddCall(_calls, in call);
                _digest.Add(records.Reply.Last.Span);
                break;
        }
    }

    // An error that Redis has too. The script may catch it.
    private string? RefusalOf(DataCommand command, ReadOnlyMemory<byte>[] arguments) =>
        !command.Accepts(arguments.Length) ? "ERR Wrong number of args calling Redis command from script"
        : command.IsWrite && !MayWrite ? "ERR Write commands are not allowed from read-only scripts."
        : !HasRights(command, arguments) ? NoRight + (command.Name == "publish" ? "channel" : "key")
        : null;

    // Why a command can't run, although a single Redis would run it. That stops the script.
    private string? LimitOf(DataCommand command, ReadOnlyMemory<byte>[] arguments)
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
        for (var (keys, at) = (command.KeysAmong(arguments), 1); at < arguments.Length; at++)
        {
            var longest = keys.Contains(at) ? longestKey
                : at == 1 && command.Name == "publish" ? options.MaxKeyBytes : records.MaxValueBytes;
            if (arguments[at].Length > longest || at >= RedisBatch.MaxArguments)
            {
                return $"a key has up to {options.MaxKeyBytes} bytes, a value up to {records.MaxValueBytes}, "
                    + $"and a command up to {RedisBatch.MaxArguments} arguments";
            }

            if (keys.Contains(at) && !records.IsDatabase && !records.MayUse(arguments[at]))
            {
                return OtherSlot;
            }
        }

        return null;
    }

    private bool NamesOtherDatabase(ReadOnlyMemory<byte>[] copy)
    {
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

    private bool HasRights(DataCommand command, ReadOnlyMemory<byte>[] arguments)
    {
        if (command.Name == "publish")
        {
            return ScriptRights.AllowChannel(Rights, arguments[1].Span);
        }

        return Rights.IsEmpty || command.NeededRights(arguments)
            .All(right => ScriptRights.Allow(Rights, right.IsWrite, RedisDatabase.KeyOf(records.Prefix, right.Prefix).Span));
    }
}
