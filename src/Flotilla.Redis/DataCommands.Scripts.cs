using static Flotilla.Redis.DataFlags;

namespace Flotilla.Redis;

/// <content>
/// The table rows for Lua scripts. They serve only to route the commands and to check their arguments: a shard's leader runs a script
/// in the script engine, and not through these rows (docs/internals/scripts.md).
/// </content>
internal static partial class DataCommands
{
    public const string ScriptingGroup = "scripting";
    public const string NotFromScript = "ERR This Redis command is not allowed from script";

    /// <summary>The command that replaces a script in the log. Its one argument is the trace of the script's calls.</summary>
    public const string TraceName = "script.trace";

    /// <summary>
    /// The command that replaces the keyspace notifications of the commands before it in a transaction. Its arguments are pairs of an
    /// event's name and a key.
    /// </summary>
    public const string AnnounceName = "events.announce";

    /// <summary>The command that stands for <c>PUBLISH</c> and <c>SPUBLISH</c> in the log: <see cref="DataCommand.Publish"/>.</summary>
    public const string PublishName = "messages.publish";

    /// <summary>What the names of the commands for loaded scripts begin with.</summary>
    public const string StoredScriptsPrefix = "scripts.";

    /// <summary>
    /// Internal commands that only nodes send: those with the names above, and copies of four commands that access the hash in which
    /// loaded scripts are stored. The copies declare no keys, because that hash has a hidden key, which no client may name.
    /// </summary>
    public static IEnumerable<DataCommand> OfNodes => In(
        ScriptingGroup,
        [
            new(TraceName, 2, Write | Grows, NoKeys, RunsElsewhere) { FindKeys = static _ => default },
            new(AnnounceName, -1, Write, NoKeys, static call => call.Reply.Ok()) { FindKeys = static _ => default },
            new(PublishName, 3, None, NoKeys, static call => call.Reply.Number(0)) { FindKeys = static _ => default },
            .. All.Where(static row => row.Name is "hset" or "hsetnx" or "hmget" or "del").Select(static row =>
                row with { Name = StoredScriptsPrefix + row.Name, FirstKey = 0, FindKeys = static _ => default }),
        ]);

    private static DataCommand[] Evals =>
        [Eval("eval", Write | Grows), Eval("evalsha", Write | Grows), Eval("eval_ro", None), Eval("evalsha_ro", None)];

    private static DataCommand Eval(string name, DataFlags flags) => new(name, -3, flags | Returns, NoKeys, RunsElsewhere)
    {
        IsScript = true,
        FindKeys = static arguments => KeyPositions.Counted(arguments, 2),
    };

    private static void RunsElsewhere(DataRun call) => call.Fail(NotFromScript);
}
