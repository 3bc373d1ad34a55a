using System.Runtime.CompilerServices;
using Flotilla.Scripts.Compiling;
using Flotilla.Scripts.Libraries;
using Lua.Runtime;
using Lua.Standard;

namespace Flotilla.Scripts;

/// <summary>
/// A Lua virtual machine (from the library LuaCSharp) with the global names of Redis. Sandboxes are reused. A script reaches none of
/// LuaCSharp's own library functions, and can change nothing that the next script sees. A debug hook runs every few instructions, checks
/// the script's limits, and pauses the script when its time slice is over.
/// </summary>
internal sealed class Sandbox
{
    public const string TooDeep = "stack overflow: its calls or values are nested too deeply";

    private const int MaxFrames = 20_000;
    private const int MaxNesting = 190;
    private const int LongestInheritedKey = 64 << 10;
    private const int RetainedStackValues = 4096;

    private static readonly LuaFunction Hook = new(OnHookAsync);
    private static readonly Prototype Empty = Compiler.Compile("return function() end", "", out _)!.ChildPrototypes[0];
    private static readonly Library Missing = new() { { "__index", static call => RefuseGlobal(call.Text(1)) } };

    private readonly LuaTable _globalNames = new(0, 64) { Metatable = Missing.Content };
    private int _nesting;

    public Sandbox()
    {
        // The metatable of strings can only be created by LuaCSharp's string library, and only be reached through its debug library.
        // Both libraries are removed again below.
        State.OpenStringLibrary();
        State.OpenDebugLibrary();
        var metatable = State.DoStringAsync("return debug.getmetatable('')").AsTask().Result[0].Read<LuaTable>();
        metatable["__index"] = StringFunctions.All.Content;
        foreach (var (name, method) in Operators.OfStrings)
        {
            metatable[name] = method;
        }

        State.Environment.Clear();
        State.LoadedModules.Clear();

        foreach (var (name, value) in BaseFunctions.All)
        {
            _globalNames[name] = value;
        }

        Globals = Tables.ReadOnly(_globalNames);
        _globalNames["_G"] = Globals;
    }

    public static Sandbox Current => ScriptRun.Current.Sandbox;

    public LuaState State { get; } = LuaState.Create();

    public LuaTable Globals { get; }

    /// <summary>The number of instructions between two checks of the limits.</summary>
    public int Interval
    {
        get;
        set
        {
            if (field != value)
            {
                field = value;
                State.SetHook(Hook, "", value);
            }
        }
    }

    /// <summary>
    /// Checks the recursion depth. Every recursion of the engine calls this, because a stack overflow would crash the process.
    /// </summary>
    public static void CheckDepth(int depth, int limit)
    {
        if (depth > limit || !RuntimeHelpers.TryEnsureSufficientExecutionStack())
        {
            throw Budget.Current.Exceed(TooDeep);
        }
    }

    /// <summary>False if the running library function was called as a statement, so that its result is dropped.</summary>
    public static bool UsesResult(LuaState state)
    {
        if (state.GetCallStackFrames() is not [.., { Function: LuaClosure caller }, var own])
        {
            return true;
        }

        // The operand C of a call instruction is the number of wanted results plus one.
        return caller.Proto.Code[own.CallerInstructionIndex] is not { OpCode: OpCode.Call, C: 1 };
    }

    public void SetArguments(LuaValue keys, LuaValue arguments)
    {
        _globalNames["KEYS"] = keys;
        _globalNames["ARGV"] = arguments;
    }

    /// <summary>Forgets a script that has returned. False if too much memory would stay.</summary>
    public bool TryReset()
    {
        SetArguments(default, default);
        State.Stack.Clear();
        return State.Stack.GetBuffer().Length <= RetainedStackValues;
    }

    /// <summary>Calls a function, and returns its first result.</summary>
    public ValueTask<LuaValue> CallAsync(LuaValue function, params ReadOnlySpan<LuaValue> arguments)
    {
        var at = State.Stack.Count;
        State.Stack.Push(function);
        State.Stack.PushRange(arguments);
        return FirstResultAsync(at);
    }

    /// <summary>Replaces a function on the stack, and the arguments above it, by its results. Every call into Lua comes here.</summary>
    public async ValueTask CallAtAsync(int at)
    {
        var run = ScriptRun.Current;
        CheckDepth(_nesting, MaxNesting);
        run.Budget.Spend(Budget.ValueSteps);
        if (run.Budget.MustPause)
        {
            await run.PauseAsync();
        }

        _nesting++;
        try
        {
            _ = await State.CallAsync(at, at);
        }
        catch (Exception e)
        {
            var error = ScriptError.From(e);
            run.Budget.Tick(ScriptError.Steps);
            if (run.Budget.MustPause)
            {
                await run.PauseAsync();
            }

            // After an error, LuaCSharp closes only the upvalues of the innermost function. Running an empty function at this place
            // of the stack closes the others, because a return closes all upvalues above its frame.
            _ = await State.RunAsync(new LuaClosure(State, Empty, Globals), Math.Max(0, State.Stack.Count - at), at);
            throw error;
        }
        finally
        {
            _nesting--;
        }
    }

    private async ValueTask<LuaValue> FirstResultAsync(int at)
    {
        await CallAtAsync(at);
        var result = State.Stack.Count > at ? State.Stack[at] : default;
        State.Stack.PopUntil(at);
        return result;
    }

    /// <summary>
    /// Fails the access to an unknown global name. Redis has <c>coroutine</c>, and would continue such a script. So that name stops the
    /// script like an exceeded limit, which also undoes its earlier writes.
    /// </summary>
    private static LuaValue RefuseGlobal(string name) => name is "coroutine"
        ? throw Budget.Current.Exceed("Lua has no coroutines here")
        : ScriptError.Throw($"Script attempted to access nonexistent global variable '{name}'");

    private static async ValueTask<int> OnHookAsync(Call call, CancellationToken unused)
    {
        var run = ScriptRun.Current;
        if (call.State.CallStackFrameCount > MaxFrames)
        {
            _ = run.Budget.Exceed(TooDeep);
        }
        else if (run.Sandbox.Interval == 1 && LooksUpLongKey(call.State))
        {
            _ = run.Budget.Exceed($"a key of a table with a metatable has more than {LongestInheritedKey} bytes");
        }

        run.Budget.Tick(run.Sandbox.Interval + Budget.ValueSteps);
        if (run.Budget.MustPause)
        {
            await run.PauseAsync();
        }

        return call.Return();
    }

    /// <summary>
    /// Whether the next instruction indexes a table that has a metatable with a very long string. It could hash that key once for each of
    /// up to 100 metatables, and cannot be paused meanwhile.
    /// </summary>
    private static bool LooksUpLongKey(LuaState state)
    {
        var frames = state.GetCallStackFrames();
        var scriptFrame = frames[^2]; // The last frame is that of the hook.
        var next = ((LuaClosure)scriptFrame.Function).Proto.Code[frames[^1].CallerInstructionIndex];
        var (table, key) = next.OpCode == OpCode.GetTable ? (next.B, next.C) : (next.A, next.B);
        if (next.OpCode is not (OpCode.GetTable or OpCode.SetTable) || Instruction.IsConstant(key))
        {
            return false;
        }

        return state.Stack[scriptFrame.Base + key].AsString() is { Length: > LongestInheritedKey }
            && state.Stack[scriptFrame.Base + table].AsTable() is { Metatable: not null };
    }
}
