using System.Diagnostics.CodeAnalysis;
using System.Security.Cryptography;
using System.Text;
using Flotilla.Scripts.Compiling;
using Lua.Runtime;

namespace Flotilla.Scripts;

/// <summary>A compiled Lua script. Immutable.</summary>
public sealed class Script
{
    /// <summary>The longest source text. Compiling cannot be paused, so this limit bounds how long it blocks the thread.</summary>
    public const int MaxBytes = 256 << 10;

    /// <summary>The characters of a <see cref="Sha"/>.</summary>
    public const int ShaLength = 40;

    private static readonly string TooLong = $"ERR a script may have {MaxBytes} bytes";
    private static readonly string[] KnownFlags = ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

    private readonly string[]? _flags;

    private Script(byte[] text, Prototype code, string[]? flags)
    {
        Text = text;
        Sha = ShaOf(text);
        Code = code;
        LongestConstant = Compiler.LongestConstant(code);
        _flags = flags;
    }

    /// <summary>The script's source code.</summary>
    public ReadOnlyMemory<byte> Text { get; }

    /// <summary>The name by which clients call it.</summary>
    public string Sha { get; }

    /// <summary>
    /// False if the script's <c>#!lua</c> line has the flag <c>no-writes</c>, true if it lacks that flag, and null without such a line.
    /// </summary>
    public bool? Writes => !_flags?.Contains("no-writes");

    /// <summary>Whether the script's first line forbids clients of a Redis Cluster to run it.</summary>
    public bool RefusesCluster => _flags?.Contains("no-cluster") == true;

    /// <summary>Whether the script's first line lets it write although the store is low on free space.</summary>
    public bool AllowsOom => _flags?.Contains("allow-oom") == true;

    internal Prototype Code { get; }

    internal int LongestConstant { get; }

    /// <summary>The SHA-1 of a text, in lower-case hexadecimal digits.</summary>
    [SuppressMessage("Security", "CA5350", Justification = "Redis's protocol names scripts by it.")]
    public static string ShaOf(ReadOnlySpan<byte> text) => Convert.ToHexStringLower(SHA1.HashData(text));

    /// <summary>Whether an error of the compiler names a limit that Redis does not have.</summary>
    public static bool NamesLimit(string error)
    {
        ArgumentNullException.ThrowIfNull(error);
        return error.StartsWith(TooLong, StringComparison.Ordinal) || error.EndsWith(Compiler.TooManyJumps, StringComparison.Ordinal);
    }

    /// <summary>Compiles a text, or returns null and the error for the client.</summary>
    internal static Script? Compile(ReadOnlySpan<byte> text, out string error)
    {
        if (text.Length > MaxBytes)
        {
            error = $"{TooLong}, and this one has {text.Length}: pass its data as arguments";
            return null;
        }

        var source = Encoding.Latin1.GetString(text);
        string[]? flags = null;
        if (text.StartsWith("#!"u8) && TakeShebang(ref source, out flags) is { } refusal)
        {
            error = refusal;
            return null;
        }

        var code = Compiler.Compile(source, "user_script", out error);
        error = $"ERR Error compiling script (new function): {error}";
        return code is null ? null : new Script(text.ToArray(), code, flags);
    }

    /// <summary>
    /// Parses a first line such as <c>#!lua flags=no-writes</c>, and removes it from the source. Returns the error, or null.
    /// </summary>
    private static string? TakeShebang(ref string source, out string[] flags)
    {
        const string Option = "flags=";
        flags = [];
        if (source.IndexOf('\n', StringComparison.Ordinal) is not (> 0 and var end))
        {
            return "ERR Invalid script shebang";
        }

        var words = source[..end].Split([' ', '\t', '\r'], StringSplitOptions.RemoveEmptyEntries);
        if (words[0] != "#!lua")
        {
            return $"ERR Unexpected engine in script shebang: {words[0]}";
        }

        if (words.Skip(1).FirstOrDefault(static word => !word.StartsWith(Option, StringComparison.Ordinal)) is { } option)
        {
            return $"ERR Unknown lua shebang option: {option}";
        }

        source = source[end..];
        flags = [.. words.Skip(1).Where(static word => word != Option).SelectMany(static word => word[Option.Length..].Split(','))];
        var unknownFlag = Array.Find(flags, static flag => !KnownFlags.Contains(flag));
        return unknownFlag is null ? null : $"ERR Unexpected flag in script shebang: {unknownFlag}";
    }
}
