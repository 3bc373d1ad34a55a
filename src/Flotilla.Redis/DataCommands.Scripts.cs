using Flotilla.Primitives;
using static Flotilla.Redis.DataFlags;

namespace Flotilla.Redis;

/// <content>Scripts. The leader runs them, and not the interpreter (docs/internals/scripts.md).</content>
internal static partial class DataCommands
{
    public const string ScriptingGroup = "scripting";
    public const string NotFromScript = "ERR This Redis command is not allowed from script";

    /// <summary>The command that replaces a script in the log. Its one argument is the trace of the script's calls.</summary>
    public const string TraceName = "script.trace";

    /// <summary>What the names of the commands for loaded scripts begin with.</summary>
    public const string StoredScriptsPrefix = "scripts.";

    /// <summary>Commands that only nodes send. Those for loaded scripts declare no key, since theirs is hidden.</summary>
    public static IEnumerable<DataCommand> OfNodes => In(
        ScriptingGroup,
        [
            new(TraceName, 2, Write | Grows, NoKeys, RunsElsewhere) { FindKeys = static _ => default },
            .. All.Where(static row => row.Name is "hset" or "hsetnx" or "hmget" or "del").Select(static row =>
                row with { Name = StoredScriptsPrefix + row.Name, FirstKey = 0, FindKeys = static _ => default }),
        ],
        FormatLevel.Collections);

    private static DataCommand[] Evals =>
        [Eval("eval", Write | Grows), Eval("evalsha", Write | Grows), Eval("eval_ro", None), Eval("evalsha_ro", None)];

    private static DataCommand Eval(string name, DataFlags flags) => new(name, -3, flags | Returns, NoKeys, RunsElsewhere)
    {
        IsScript = true,
        FindKeys = static arguments => KeyPositions.Counted(arguments, 2),
    };

    private static void RunsElsewhere(DataRun call) => call.Fail(NotFromScript);
}
