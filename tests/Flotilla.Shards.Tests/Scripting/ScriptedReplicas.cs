using System.Text;
using Flotilla.Primitives;
using Flotilla.Scripts;
using Flotilla.Shards.Admission.Scripting;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Shards.Tests.Redis;

namespace Flotilla.Shards.Tests.Scripting;

/// <summary>Runs scripts at the one of <see cref="TwoReplicas"/> that has a small cache, and applies their traces at both.</summary>
internal sealed class ScriptedReplicas(ScriptEngine? engine = null, int level = FormatLevel.Newest)
{
    private readonly ReplicaOptions _options = new() { Scripts = engine ?? new() };
    private ulong _rounds;
    private ScriptRound? _round;

    public TwoReplicas Replicas { get; } = new(level: level) { Head = new(BatchForm.SubBatch, "{redis:1}"u8.ToArray(), IsResp2: true) };

    public static Command Eval(string script, BatchHead head, string key = "key") => RedisBatch.Of(
        [[.. new[] { "EVAL", script, "1", key, "argument" }.Select(static word => (ReadOnlyMemory<byte>)Encoding.UTF8.GetBytes(word))]],
        [], head);

    /// <summary>The reply with a bar for each end of a line; empty if the script has not run; or why its guard has failed.</summary>
    public static string Shown(CommandResult result)
    {
        if (result.Reason is Reason.Busy busy)
        {
            return $"{busy.Cause}";
        }

        var replies = result.Value;
        Assert.Equal(ResultCode.Ok, result.Code);
        _ = RedisBatch.TryTakeReply(ref replies, out var reply, out _);
        var text = Encoding.Latin1.GetString(reply.Span).Replace("\r\n", "|", StringComparison.Ordinal);
        return string.Concat(text.Select(static one => one is >= ' ' and <= '~' ? $"{one}" : $"\\x{(int)one:x2}"));
    }

    public string Run(string script) => Apply(Trace(script)[0]);

    public string Apply(Command traced) => Shown(Replicas.Apply(traced)[0]);

    /// <summary>What a new round puts into the log.</summary>
    public Command[] Trace(params string[] scripts)
    {
        _round = new ScriptRound(Replicas.Cold, _options, static nowMs => nowMs * 1000)
        {
            Name = (default, ++_rounds),
            Limits = Replicas.Limits,
        };
        return Array.ConvertAll(scripts, RunInRound);
    }

    /// <summary>What the last round puts into the log for one more script; null if it gives up.</summary>
    public Command? Continue(string script)
    {
        _ = _round!.Reopen();
        var traced = RunInRound(script);
        return _round.Outdated is null ? traced : null;
    }

    private Command RunInRound(string script)
    {
        var eval = ParsedCommand.Of(Eval(script, Replicas.Head) with { MaxValueBytes = 1 << 20 });
        using var steps = _round!.Run(eval, Replicas.NowMs).GetEnumerator();
        Replicas.Until(() => !steps.MoveNext());
        return _round.Result;
    }
}
