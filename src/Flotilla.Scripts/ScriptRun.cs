using System.Text;
using Flotilla.Scripts.Libraries;
using Lua.Runtime;

namespace Flotilla.Scripts;

/// <summary>Where <see cref="ScriptRun.Continue"/> has left a script.</summary>
public enum ScriptState
{
    /// <summary>The script has used up its turn, and can continue immediately.</summary>
    Paused,

    /// <summary>The script's host could not run a command yet.</summary>
    Waiting,

    /// <summary>The script has returned, or raised an error. As in Redis, its commands take effect in both cases.</summary>
    Done,

    /// <summary>The script has exceeded a limit. Its commands must be undone.</summary>
    Stopped,
}

/// <summary>
/// One execution of a Lua script. It runs in turns: each call of <see cref="Continue"/> runs it for a few milliseconds on the caller's
/// thread, so that a long script does not block other work. The script is an async method, which pauses by awaiting a task that the next
/// turn completes. Not thread-safe.
/// </summary>
public sealed class ScriptRun
{
    /// <summary>What the error of a stopped script begins with. The reason follows.</summary>
    /// <remarks>Other nodes recognize a stopped script by this text: keep it (PinnedPhraseTests).</remarks>
    public const string Stopped = "ERR the script was stopped, and nothing was written: ";

    [ThreadStatic]
    private static ScriptRun? _current;

    private readonly Script _script;
    private readonly ReadOnlyMemory<ReadOnlyMemory<byte>> _arguments;
    private readonly int _keyCount;
    private TaskCompletionSource? _pause;
    private ScriptState _state;

    /// <summary>Prepares a run.</summary>
    /// <param name="engine">Provides the limits.</param>
    /// <param name="script">The script.</param>
    /// <param name="host">Runs the script's commands.</param>
    /// <param name="arguments">The script's keys, followed by its other arguments.</param>
    /// <param name="keys">The number of keys.</param>
    public ScriptRun(ScriptEngine engine, Script script, IScriptHost host, ReadOnlyMemory<ReadOnlyMemory<byte>> arguments, int keys)
    {
        Engine = engine;
        Host = host;
        _script = script;
        _arguments = arguments;
        _keyCount = keys;
        Sandbox = engine.Rent();
        Budget = new Budget(engine, Sandbox, host);
    }

    /// <summary>The client speaks RESP2.</summary>
    public bool IsResp2 { get; init; } = true;

    /// <summary>The state of <c>math.random</c>.</summary>
    public ulong Seed { get; set; }

    /// <summary>The reply, once it is done or stopped. A null has the form of RESP3.</summary>
    public ReadOnlyMemory<byte> Reply { get; private set; }

    /// <summary>How long it has run.</summary>
    public double UsedMs => Budget.UsedMs;

    /// <summary>Between two turns: the part of the script's memory that it may use regardless of what other scripts use.</summary>
    public long UnsharedBytes => Budget.UnsharedBytes;

    /// <summary>The run on this thread. So all runs can share compiled code and libraries.</summary>
    internal static ScriptRun Current => _current!;

    internal ScriptEngine Engine { get; }

    internal IScriptHost Host { get; }

    internal Sandbox Sandbox { get; }

    internal Budget Budget { get; }

    /// <summary>What <c>redis.setresp</c> has chosen.</summary>
    internal bool CallsResp2 { get; set; } = true;

    internal int LogLines { get; set; }

    internal JsonSettings Json => field ??= new();

    /// <summary>Numbers that <c>tostring</c> shows instead of addresses.</summary>
    internal Dictionary<LuaValue, int> Addresses => field ??= [];

    /// <summary>An error as a reply.</summary>
    public static byte[] ErrorOf(string text) => Encoding.Latin1.GetBytes($"-{Replies.OneLine(text)}\r\n");

    /// <summary>Runs the script for one turn of a few milliseconds. It must not be done or stopped.</summary>
    public ScriptState Continue()
    {
        // Without a synchronization context, the paused script resumes synchronously, inside the call of SetResult below.
        var context = SynchronizationContext.Current;
        SynchronizationContext.SetSynchronizationContext(null);

        var pause = _pause; // Null before the first turn.
        _pause = null;
        _current = this;
        Budget.BeginTurn();
        if (pause is null)
        {
            _ = RunAsync();
        }
        else
        {
            pause.SetResult();
        }

        Budget.EndTurn();
        _current = null;
        SynchronizationContext.SetSynchronizationContext(context);
        if (Budget.Exceeded is { } limit)
        {
            Stop(limit);
        }

        return _state;
    }

    /// <summary>Ends a script between two turns. Its reply names the reason.</summary>
    public void Stop(string reason)
    {
        _state = ScriptState.Stopped;
        Reply = ErrorOf(Stopped + reason);
        Engine.Return(Budget.Holder, null);
    }

    /// <summary>
    /// Ends the turn. The task completes when the next turn begins. A stopped script gets no further turn, so it cannot catch or ignore
    /// being stopped.
    /// </summary>
    internal Task PauseAsync(ScriptState state = ScriptState.Paused)
    {
        _state = state;
        _pause = new TaskCompletionSource();
        return _pause.Task;
    }

    private static LuaTable ListOf(ReadOnlySpan<ReadOnlyMemory<byte>> items)
    {
        var list = Tables.NewList(items.Length);
        for (var i = 0; i < items.Length; i++)
        {
            list[i + 1] = Values.TextOf(items[i].Span);
        }

        return list;
    }

    private async Task RunAsync()
    {
        Sandbox? reusable = null;
        try
        {
            Budget.ReserveText(_script.LongestConstant);
            Sandbox.SetArguments(ListOf(_arguments.Span[.._keyCount]), ListOf(_arguments.Span[_keyCount..]));
            Reply = Replies.Encode(await Sandbox.CallAsync(new LuaClosure(Sandbox.State, _script.Code, Sandbox.Globals)));
            reusable = Budget.Exceeded is null && Sandbox.TryReset() ? Sandbox : null;
        }
        catch (Exception e)
        {
            var error = ScriptError.From(e);
            Reply = ErrorOf($"{error.ReplyText} script: {_script.Sha}, on @user_script:{error.Line}.");
        }

        _state = ScriptState.Done;
        Engine.Return(Budget.Holder, reusable);
    }
}
