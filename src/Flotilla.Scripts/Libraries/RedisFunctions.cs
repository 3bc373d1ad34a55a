using static Flotilla.Scripts.Libraries.Library;

namespace Flotilla.Scripts.Libraries;

/// <summary>
/// The Lua library <c>redis</c>, through which a script runs Redis commands. <c>Budget</c> calls charge work to the script's limits.
/// </summary>
internal static class RedisFunctions
{
    private const int CommandSteps = 500;
    private const int MaxLogLines = 10;
    private const int LongestLogLine = 1024;
    private const string WrongArguments = "ERR wrong number or type of arguments";

    public static Library All { get; } = new()
    {
        { "call", static call => CallAsync(call, raisesErrors: true) },
        { "pcall", static call => CallAsync(call, raisesErrors: false) },
        { "acl_check_cmd", CheckPermissions },
        { "error_reply", static call => Tables.With("err", OnlyString(call) is { } text ? WithCode(text) : WrongArguments) },
        { "status_reply", static call => OnlyString(call) is { } text ? Tables.With("ok", text) : Tables.With("err", WrongArguments) },
        { "sha1hex", Sha },
        { "log", Many(Log) },
        { "setresp", Many(SetProtocol) },
        { "set_repl", Many(SetReplication) },
        { "replicate_commands", static _ => true },
        { "breakpoint", static _ => false }, // This and the next do nothing outside of Redis's debugger.
        { "debug", Many(static call => call.Return()) },
        { "LOG_DEBUG", 0 }, { "LOG_VERBOSE", 1 }, { "LOG_NOTICE", 2 }, { "LOG_WARNING", 3 },
        { "REPL_NONE", 0 }, { "REPL_AOF", 1 }, { "REPL_SLAVE", 2 }, { "REPL_REPLICA", 2 }, { "REPL_ALL", 3 },
        { "REDIS_VERSION", "7.4.0" }, { "REDIS_VERSION_NUM", 0x070400 },
    };

    private static ScriptError Error(string text) => ScriptError.With(Tables.With("err", $"ERR {text}"));

    private static string? OnlyString(Call call) => call.ArgumentCount == 1 ? call.At(0).AsString() : null;

    /// <summary>
    /// Normalizes the text of <c>redis.error_reply</c>. A text of a single word has no error code, so it gets <c>ERR</c>.
    /// </summary>
    private static string WithCode(string error)
    {
        error = Values.TextOf(error.AsSpan(error.StartsWith('-') ? 1 : 0).Trim("\r\n"));
        return error.Contains(' ', StringComparison.Ordinal) ? error : $"ERR {error}";
    }

    /// <summary>Converts the call's arguments to a Redis command. Returns the error if that is impossible, and otherwise null.</summary>
    private static string? CommandRefusal(Call call, out ReadOnlyMemory<byte>[] command)
    {
        command = new ReadOnlyMemory<byte>[call.ArgumentCount];
        for (var i = 0; i < command.Length; i++)
        {
            var argument = call.At(i);
            var text = argument.IsNumber() ? Numbers.Shortest(argument.Read<double>()) : argument.AsString();
            if (text is null)
            {
                return "Lua redis lib command arguments must be strings or integers";
            }

            command[i] = Values.BytesOf(text);
        }

        Budget.Current.Spend(command.Length * Budget.ValueSteps);
        return command.Length == 0 ? "Please specify at least one argument for this redis lib call" : null;
    }

    /// <summary><c>redis.call</c>, which raises an error reply as a Lua error, or <c>redis.pcall</c>, which returns it.</summary>
    private static async ValueTask<int> CallAsync(Call call, bool raisesErrors)
    {
        if (CommandRefusal(call, out var command) is { } refusal)
        {
            return raisesErrors ? throw Error(refusal) : call.Return(Error(refusal).ErrorObject);
        }

        var run = ScriptRun.Current;
        ReadOnlyMemory<byte> reply;
        var usesReply = Sandbox.UsesResult(call.State);
        while (!TryCall(run, command, usesReply, out reply))
        {
            run.Budget.Tick(run.Host.LastSteps);
            await run.PauseAsync(ScriptState.Waiting);
        }

        run.Budget.Tick(CommandSteps + run.Host.LastSteps);
        if (run.Budget.MustPause)
        {
            await run.PauseAsync();
        }

        var rest = reply.Span;
        var value = Replies.Decode(ref rest, run.CallsResp2);
        return raisesErrors && reply.Span[0] == '-' ? throw ScriptError.With(value) : call.Return(value);
    }

    /// <summary>Runs a command in the host. What the host allocates meanwhile is not counted as an allocation of the script.</summary>
    private static bool TryCall(ScriptRun run, ReadOnlyMemory<byte>[] command, bool usesReply, out ReadOnlyMemory<byte> reply)
    {
        run.Budget.IgnoreMemory();
        try
        {
            return run.Host.TryCall(command, run.CallsResp2, usesReply, out reply);
        }
        catch (Exception e)
        {
            throw run.Budget.Exceed($"internal error in a command: {e.Message}"); // The script must not go on after half a command.
        }
        finally
        {
            run.Budget.CountMemory();
        }
    }

    private static LuaValue CheckPermissions(Call call)
    {
        if (CommandRefusal(call, out var command) is { } refusal)
        {
            throw Error(refusal);
        }

        return ScriptRun.Current.Host.Allows(command) ?? throw Error("Invalid command passed to redis.acl_check_cmd()");
    }

    private static LuaValue Sha(Call call)
    {
        var text = call.ArgumentCount == 1 ? call.At(0).AsText() ?? "" : throw Error("wrong number of arguments");
        Budget.Current.Spend(CommandSteps);
        return Script.ShaOf(Values.BytesOf(text));
    }

    private static int Log(Call call)
    {
        if (call.ArgumentCount < 2)
        {
            throw Error("redis.log() requires two arguments or more.");
        }

        var level = (int)(call.At(0).AsNumber() ?? throw Error("First argument must be a number (log level)."));
        if (level is < 0 or > 3)
        {
            throw Error("Invalid debug level.");
        }

        var earlierLines = ScriptRun.Current.LogLines++;
        if (earlierLines < MaxLogLines)
        {
            var words = call.Arguments[1..].ToArray().Select(Values.AsText).OfType<string>();

            // Joins the words with spaces lazily, so that no more than the longest line is ever copied.
            var line = string.Concat(words.SelectMany(static word => word.Prepend(' ')).Skip(1).Take(LongestLogLine));
            ScriptRun.Current.Engine.Log?.Invoke(level, Replies.OneLine(line));
        }

        return call.Return();
    }

    private static int SetProtocol(Call call)
    {
        var version = call.ArgumentCount == 1 ? call.At(0).AsNumber() : throw Error("redis.setresp() requires one argument.");
        ScriptRun.Current.CallsResp2 = version is 2 or 3 ? version == 2 : throw Error("RESP version must be 2 or 3.");
        return call.Return();
    }

    private static int SetReplication(Call call)
    {
        const int ReplicateAll = 3;
        if (call.ArgumentCount != 1)
        {
            throw Error("redis.set_repl() requires one argument.");
        }

        return call.At(0).AsNumber() is ReplicateAll
            ? call.Return()
            : throw Error("Invalid replication flags. Flotilla replicates every write: use REPL_ALL.");
    }
}
