using System.Text;
using Flotilla.Contracts.Http;
using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Server.Insight;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Pipeline;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Statistics;

/// <summary>
/// Reports one client's commands to the slow log and the traffic samples of the process (<see cref="Traffic"/>). A command's duration
/// starts when the commands before it are answered, so only commands that run together share a duration. A command that is refused because
/// of a limit always goes into the slow log. Not thread-safe.
/// </summary>
internal sealed class CommandTrace(RedisClient client)
{
    private const int TitleBytes = 256;

    private long _began;
    private uint _keysSeen;

    /// <summary>The command that represents the running transaction in the slow log, and the transaction's number of commands.</summary>
    public (QueuedCommand Main, int Count) Transaction { get; set; }

    /// <summary>The error with which a limit has refused the running transaction; null if none has.</summary>
    public string? Limit { get; set; }

    private Traffic Traffic => client.Served.Traffic;

    private ClientDocument Client => Shown.Client("redis", client.Ends.From.Address, client.State.Caller, client.Name, forwardedFor: null);

    /// <summary>Restarts the timer, when commands have arrived or a wait that the client requested has ended.</summary>
    public void Begin(long now) => _began = now;

    /// <summary>Offers the keys of an accepted command to the sampler, which keeps a random selection of the traffic.</summary>
    public void Count(RedisCommand entry, RespCommand command)
    {
        var (samples, keys) = (Traffic.Samples, entry.KeysIn(command));

        // A command without keys is sampled once, with an empty key, so that it still counts for its client.
        var count = Math.Max(1, keys.Count);
        for (var i = 0; i < count; i++)
        {
            _keysSeen++;
            if (samples.Wants(_began, _keysSeen, out var lot))
            {
                var shortenedKey = Shown.Cut(KeyOf(command, keys, i));
                samples.Add(_began, new Sample(shortenedKey, entry.Class == CommandClass.Write, Client, lot));
            }
        }
    }

    /// <summary>Ends data commands that were answered together, and logs the slow or refused ones.</summary>
    public void End(ReadOnlySpan<QueuedCommand> commands)
    {
        if (commands.IsEmpty)
        {
            return;
        }

        var isSlow = RestartTimer(out var micros);
        for (var i = 0; i < commands.Length; i++)
        {
            var refusal = LimitRefusals.ErrorOf(in commands[i]);

            // Of several equal commands in a row, only the first is logged as slow.
            var isLoggedAsSlow = isSlow && (i == 0 || !AreAlike(in commands[i], in commands[i - 1]));
            if (refusal is not null || isLoggedAsSlow)
            {
                Log(commands[i].Entry.Name, in commands[i], commands.Length, micros, refusal);
            }
        }
    }

    /// <summary>
    /// Ends a command that is not a pipelined data command, or several equal ones, and logs it if it was slow or refused.
    /// </summary>
    public void End(RedisCommand entry, RespCommand command, int count = 1)
    {
        var isSlow = RestartTimer(out var micros) && entry.Name != "wait"; // WAIT takes as long as its client asks.
        if (isSlow || Limit is not null)
        {
            var (main, batchSize) = Transaction.Count > 0 ? Transaction : (new QueuedCommand(entry, command), count);
            Log(entry.Name, in main, batchSize, micros, Limit);
        }

        Transaction = default;
        Limit = null;
    }

    private static bool AreAlike(in QueuedCommand first, in QueuedCommand second) =>
        ReferenceEquals(first.Entry, second.Entry) && first.Script == second.Script;

    // The title is only the script's leading comment, because programs may embed values in the code.
    private static string? TitleOf(Script script)
    {
        var text = Encoding.UTF8.GetString(script.Text.Span[..Math.Min(script.Text.Length, TitleBytes)]);
        if (text.StartsWith('#'))
        {
            text = text[(text.IndexOf('\n', StringComparison.Ordinal) + 1)..]; // Skip the line #!lua.
        }

        text = text.TrimStart();
        var comment = text switch
        {
            ['-', '-', '[', '[', .. var blockComment] => blockComment.TrimStart(),
            ['-', '-', .. var lineComment] => lineComment,
            _ => "",
        };
        return Shown.Name(comment.Split('\n', '\r', ']')[0].Trim());
    }

    // Measures the time since the timer started, and starts it again. True if that time counts as slow.
    private bool RestartTimer(out long micros)
    {
        var now = Machine.Current.GetTimestamp();
        micros = (now - _began) / 1000;
        _began = now;
        return Traffic.Slow.IsSlow(micros);
    }

    private void Log(string name, in QueuedCommand command, int batchSize, long micros, string? refusal)
    {
        if (refusal is null && !Traffic.Slow.Wants(name, command.Script?.Sha, micros))
        {
            return;
        }

        var request = new SlowRequest(name, micros, Client, client.Ends.From.Port)
        {
            Batch = batchSize,
            Script = command.Script?.Sha,
            ScriptTitle = command.Script is { } script ? TitleOf(script) : null,
            Limit = refusal is null ? null : LimitRefusals.LimitOf(refusal),
        };
        Traffic.Slow.Add(request, KeyOf(command.Command, command.Entry.KeysIn(command.Command), 0));
        if (refusal is not null)
        {
            client.Server.Metrics.Refusals.Add(request);
        }
    }

    private ReadOnlySpan<byte> KeyOf(RespCommand command, KeyPositions keys, int number) =>
        number < keys.Count ? RedisDatabase.KeyOf(client.State.Prefix, command[keys[number]]).Span : [];
}
