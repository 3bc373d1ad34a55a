using Flotilla.Raft.Membership;
using Flotilla.Shards.Scripting;
using static Flotilla.Shards.Redis.DataFlags;

namespace Flotilla.Shards.Redis;

/// <content>Scripts. The leader runs them, and not the interpreter (docs/internals/scripts.md).</content>
internal static partial class DataCommands
{
    public const string ScriptingGroup = "scripting";
    public const string NotFromScript = "ERR This Redis command is not allowed from script";

    /// <summary>Commands that only nodes send. Those of <see cref="StoredScripts"/> declare no key, since theirs is hidden.</summary>
    public static IEnumerable<DataCommand> OfNodes => In(
        ScriptingGroup,
        [
            new(ScriptTrace.Name, 2, Write | Grows, NoKeys, RunsElsewhere) { FindKeys = static _ => default },
            .. All.Where(static row => row.Name is "hset" or "hsetnx" or "hmget" or "del").Select(static row =>
                row with { Name = StoredScripts.CommandPrefix + row.Name, FirstKey = 0, FindKeys = static _ => default }),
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
