using System.Runtime.InteropServices;
using System.Text;

namespace Flotilla.Cli.Output;

/// <summary>Makes a console of Windows understand UTF-8 and escape sequences. Disposing of it restores the encoding.</summary>
internal sealed class WindowsConsole : IDisposable
{
    private readonly Encoding _before = Console.OutputEncoding;

    private WindowsConsole()
    {
        const int standardError = -12;
        const int escapeSequences = 4;
        Console.OutputEncoding = Encoding.UTF8;
        var console = GetStdHandle(standardError);
        if (GetConsoleMode(console, out var mode) != 0)
        {
            _ = SetConsoleMode(console, mode | escapeSequences);
        }
    }

    /// <summary>Switches the console. Null if this process writes to no console of Windows.</summary>
    public static WindowsConsole? Begin()
    {
        var hasConsole = !Console.IsOutputRedirected || !Console.IsErrorRedirected;
        return OperatingSystem.IsWindows() && hasConsole ? new WindowsConsole() : null;
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        try
        {
            Console.OutputEncoding = _before;
        }
        catch (IOException)
        {
            // The console was closed.
        }
    }

#pragma warning disable SYSLIB1054 // Generated marshalling would need unsafe code.
    [DllImport("kernel32")]
    private static extern nint GetStdHandle(int which);

    [DllImport("kernel32")]
    private static extern int GetConsoleMode(nint console, out int mode);

    [DllImport("kernel32")]
    private static extern int SetConsoleMode(nint console, int mode);
#pragma warning restore SYSLIB1054
}
