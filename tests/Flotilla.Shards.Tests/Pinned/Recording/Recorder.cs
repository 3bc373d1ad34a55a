using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Admission.Scripting;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Redis;

namespace Flotilla.Shards.Tests.Pinned.Recording;

/// <summary>Makes entries, applies them, and keeps them with their outcomes. Commands are lines as in tests/redis/answers.</summary>
internal sealed class Recorder(int level)
{
    /// <summary>A script whose arguments are the protocol, and then each command after the number of its words.</summary>
    private const string CallsAll = """
        redis.setresp(tonumber(ARGV[1]))
        local at, errors = 2, {}
        while ARGV[at] do
            local reply = redis.pcall(unpack(ARGV, at + 1, at + ARGV[at]))
            errors[#errors + 1] = type(reply) == 'table' and reply.err or 0
            at = at + ARGV[at] + 1
        end
        return errors
        """;

    private readonly LogPlayer _player = new(level, isCold: false);
    private readonly ReplicaOptions _options = new() { Scripts = new() };

    public int Level => level;

    public bool HasScripts => level >= ReplayRule.Collections;

    public StateMachine Machine => _player.Machine;

    public List<PinnedEntry> Entries { get; } = [];

    public long NowMs { get; set; } = 1_700_000_000_000;

    public int MaxValueBytes { get; set; } = 1 << 20;

    public BatchHead Head { get; set; } = new(BatchForm.SubBatch, "{redis:1}"u8.ToArray());

    /// <summary>The limits that its entries carry; null for none.</summary>
    public EntryLimits? Limits { get; set; } = level >= ReplayRule.EntryLimits ? EntryLimits.Default : null;

    /// <summary>Whether a log of this level may contain the command.</summary>
    public bool Knows(string line)
    {
        var arguments = RecordedLine.ArgumentsOf(line);
        return DataCommand.Find(arguments[0].Span) is { } row && row.Level <= level && row.Accepts(arguments.Length);
    }

    /// <summary>Logs one entry, without the commands that need a higher level.</summary>
    public CommandResult[] Log(params IEnumerable<Command> commands)
    {
        var allowed = commands.Where(command => command.Level <= level).Select(Limited).ToArray();
        Entries.Add(_player.Apply(CommandCodec.Encode(NowMs, allowed, Limits)));
        return [.. _player.Results];
    }

    /// <summary>Logs a step of the shard itself.</summary>
    public void Step(ShardLogEntry step) => Entries.Add(_player.Apply(ShardLogCodec.Encode(NowMs, step)));

    /// <summary>Logs an entry for each command.</summary>
    public void Each(params IEnumerable<string> lines)
    {
        foreach (var line in lines)
        {
            Log(SubBatch(line));
        }
    }

    /// <summary>Logs the commands between two writes: as a sub-batch, as a transaction, and under a script's <c>pcall</c>.</summary>
    public void InEveryForm(params IEnumerable<string> lines)
    {
        string[] all = ["INCR {t}before", .. lines, "INCR {t}after"];
        Log(SubBatch(all));
        if (HasScripts)
        {
            Log(Multi(all));
            Log(Script(all));
        }
    }

    public Command SubBatch(params IEnumerable<string> lines) => Batch(BatchForm.SubBatch, lines.Select(RecordedLine.ArgumentsOf));

    public Command Multi(params IEnumerable<string> lines) => Batch(BatchForm.Transaction, lines.Select(RecordedLine.ArgumentsOf));

    /// <summary>The trace of a script that calls the commands with <c>pcall</c>.</summary>
    public Command Script(params IEnumerable<string> lines)
    {
        List<ReadOnlyMemory<byte>> eval = [Words.B("EVAL"), Words.B(CallsAll), .. Batches.ArgumentsOf(Head.IsResp2 ? "1 t 2" : "1 t 3")];
        foreach (var arguments in lines.Select(RecordedLine.ArgumentsOf))
        {
            eval.Add(Words.B($"{arguments.Length}"));
            eval.AddRange(arguments);
        }

        return Traced(Batch(BatchForm.SubBatch, [[.. eval]]));
    }

    /// <summary>What a leader logs for a batch with scripts.</summary>
    public Command Traced(Command batch)
    {
        var round = new ScriptRound(Machine, _options, static nowMs => nowMs * 1000) { Limits = Limits ?? EntryLimits.Unnamed };
        Assert.DoesNotContain(Pause.ForRecords, round.Run(ParsedCommand.Of(Limited(batch)), NowMs));
        return round.Result;
    }

    // A read is in a real log only beside a write. Here it may be alone, so that a difference names one command.
    private Command Batch(BatchForm form, IEnumerable<ReadOnlyMemory<byte>[]> commands)
    {
        var head = level >= ReplayRule.RedisDatabases ? Head with { Form = form } : default;
        return RedisBatch.Of([.. commands], [], head) with { Kind = CommandKind.RedisBatch };
    }

    private Command Limited(Command command) =>
        command.Kind is CommandKind.RedisBatch or CommandKind.Transact ? command with { MaxValueBytes = MaxValueBytes } : command;
}
