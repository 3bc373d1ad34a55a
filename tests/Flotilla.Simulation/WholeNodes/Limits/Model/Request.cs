namespace Flotilla.Simulation.WholeNodes.Limits.Model;

/// <summary>Redis commands that take effect as a whole or not at all.</summary>
/// <param name="Form">Its name in the counts of a run.</param>
/// <param name="Sent">What the client sends. The last reply tells the outcome.</param>
/// <param name="Commands">The commands for keys in it.</param>
/// <param name="Run">Changes a model, and returns the last reply.</param>
internal sealed record Request(string Form, string[][] Sent, string[][] Commands, Func<ModelRedis, string> Run)
{
    /// <summary>Runs each argument as a command, and catches its error: with <c>redis.pcall</c> and with Lua's, in turn.</summary>
    private const string Interpreter =
        "local all = {} for i, text in ipairs(ARGV) do "
        + "text = text:gsub('~(%d+)', function(dots) return string.rep('.', tonumber(dots)) end) "
        + "local ok, reply = pcall(i % 2 == 0 and redis.pcall or redis.call, unpack(cjson.decode(text))) "
        + "if not ok then reply = {err = reply.err or reply} end all[i] = reply end return all";

    public static Request Lone(string[] command) => new("command", [command], [command], redis => redis.Run(command));

    /// <summary>A script for commands in the slot of a key.</summary>
    public static Request Script(string key, string[][] commands) => new(
        "script",
        [["EVAL", Interpreter, "1", key, .. commands.Select(ArgumentOf)]],
        commands,
        redis => Replies.Many(commands.Select(redis.Run)));

    /// <summary>A transaction of single commands and scripts.</summary>
    public static Request Multi(string form, params Request[] parts) => new(
        form,
        [["MULTI"], .. parts.SelectMany(static part => part.Sent), ["EXEC"]],
        [.. parts.SelectMany(static part => part.Commands)],
        redis => Replies.Many(parts.Select(part => part.Run(redis))));

    public override string ToString() => $"{Form} {string.Join("; ", Commands.Select(static words => string.Join(' ', words)))}";

    /// <summary>A command as JSON. The script adds the dots of long words, so that it meets the limits only while it runs.</summary>
    private static string ArgumentOf(string[] command) =>
        $"[{string.Join(',', command.Select(static word => $"\"{word.TrimEnd('.')}~{word.AsSpan().Count('.')}\""))}]";
}
