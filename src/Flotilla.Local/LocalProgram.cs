using System.Runtime.InteropServices;

namespace Flotilla.Local;

/// <summary>The <c>flotilla</c> program that comes with this package.</summary>
internal static class LocalProgram
{
    /// <summary>The <c>dotnet</c> command of the runtime that runs this process, or the one in the path.</summary>
    public static string Host
    {
        get
        {
            // The runtime is in ROOT/shared/Microsoft.NETCore.App/VERSION, and its dotnet command is in ROOT.
            var path = Path.GetFullPath($"../../../{HostName}", RuntimeEnvironment.GetRuntimeDirectory());
            return File.Exists(path) ? path : HostName;
        }
    }

    /// <summary>The program's assembly. The build has written its path into the application's <c>runtimeconfig.json</c>.</summary>
    public static string Assembly => AppContext.GetData("Flotilla.Program") is string path && File.Exists(path)
        ? PreferPrecompiled(Path.GetFullPath(path))
        : throw new FileNotFoundException(
            "The server of the package Flotilla.Local is missing. Restore and build this project on the machine that runs it.");

    private static string HostName => OperatingSystem.IsWindows() ? "dotnet.exe" : "dotnet";

    // The package has a precompiled assembly only for Linux on the architecture that built it. Other machines use the portable one.
    private static string PreferPrecompiled(string portable)
    {
        var machine = $"linux-{RuntimeInformation.ProcessArchitecture.ToString().ToLowerInvariant()}";
        var compiled = Path.Combine(Path.GetDirectoryName(portable)!, machine, Path.GetFileName(portable));
        return OperatingSystem.IsLinux() && File.Exists(compiled) ? compiled : portable;
    }
}
