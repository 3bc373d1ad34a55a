using System.Collections;

namespace Flotilla.Scripts.Libraries;

/// <summary>
/// A Lua library, such as <c>string</c>: a table of named functions and constants, written as a collection initializer. All scripts share a
/// library, so they see it through a read-only table.
/// </summary>
internal sealed class Library : IEnumerable<KeyValuePair<LuaValue, LuaValue>>
{
    public LuaTable Content { get; } = new(0, 0);

    /// <summary>Adapts a function that has any number of results. It passes them to <c>call.Return</c>, and returns their count.</summary>
    public static Func<Call, ValueTask<int>> Many(Func<Call, int> body) => call => new(body(call));

    public void Add(string name, LuaValue constant) => Content[name] = constant;

    public void Add(string name, Library library) => Add(name, Tables.ReadOnly(library.Content));

    /// <summary>Adds a function with one result.</summary>
    public void Add(string name, Func<Call, LuaValue> body) => Add(name, new LuaFunction(name, (call, _) => new(call.Return(body(call)))));

    /// <summary>Adds a function that may pause.</summary>
    public void Add(string name, Func<Call, ValueTask<int>> body) => Add(name, new LuaFunction(name, (call, _) => body(call)));

    public IEnumerator<KeyValuePair<LuaValue, LuaValue>> GetEnumerator() => Content.GetEnumerator();

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();
}
