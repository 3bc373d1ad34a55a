using System.Collections.Concurrent;
using System.ComponentModel;
using System.Diagnostics;

namespace Flotilla.Testing;

/// <summary>
/// What tests need beyond the SDK. Each method skips the calling test if this machine lacks it, and names the remedy. The quick tier
/// leaves out all tests that need a tool, so that it is the same on every machine.
/// </summary>
public static class Needs
{
    /// <summary>The Python that has the system's packages.</summary>
    public const string SystemPython = "/usr/bin/python3";

    /// <summary>The program of <see cref="NewRedis"/>, relative to the work tree.</summary>
    public const string NewRedisServer = "artifacts/tools/redis/bin/redis-server";

    // xunit skips a test that throws any exception whose message begins so.
    private const string SkipToken = "$XunitDynamicSkip$";

    private static readonly ConcurrentDictionary<string, bool> Probes = new(StringComparer.Ordinal);

    /// <summary>Whether <see cref="Redis"/> lets a test run.</summary>
    public static bool HasRedis => Succeeds("redis-server --version | grep -qE 'v=([7-9]|[1-9][0-9])[.]'");

    /// <summary>Linux, for its signals, file modes, shell or <c>/proc</c>.</summary>
    public static void Linux() => SkipUnless(OperatingSystem.IsLinux(), "Linux", "run the tests in WSL or in a container");

    /// <summary>A program in the <c>PATH</c>, which Debian's <paramref name="package"/> brings.</summary>
    public static void Program(string name, string package) => Probe($"command -v {name}", name, $"install {package}");

    /// <summary>A real Redis to compare with.</summary>
    public static void Redis() => SkipUnless(HasRedis, "Redis 7 or later", "install redis-server");

    /// <summary>The release of Redis whose replies Flotilla must match.</summary>
    public static void NewRedis() =>
        Probe($"{NewRedisServer} --version | grep -qF v=8.8.", "Redis 8.8", "scripts/shared/install-tools.sh new-redis");

    /// <summary>The gRPC library for <see cref="SystemPython"/>.</summary>
    public static void PythonWithGrpc() => Probe($"{SystemPython} -c 'import grpc'", "gRPC for Python", "install python3-grpcio");

    /// <summary><c>strace</c>, for a program that it starts.</summary>
    public static void Strace()
    {
        Program("strace", "strace");
        Probe("strace -o /dev/null true", "the permission to trace", "give the container SYS_PTRACE");
    }

    /// <summary><c>strace</c>, for a process that runs already.</summary>
    public static void StraceOfOthers()
    {
        Strace();

        // Opening a process's memory needs the same permission as tracing it.
        Probe("head -c 0 /proc/$$/mem || exit", "the permission to trace other processes", "sysctl kernel.yama.ptrace_scope=0");
    }

    /// <summary>The permission to mount a file system that no other process sees.</summary>
    public static void MountNamespace() => Probe(
        $"unshare {string.Join(' ', SmallDisk.Namespaces)} mount -t tmpfs tmpfs /tmp",
        "namespaces",
        "allow user namespaces, or give the container SYS_ADMIN");

    /// <summary>A commit in the history of the work tree.</summary>
    public static void Commit(string hash)
    {
        Program("git", "git");
        Probe($"git cat-file -e {hash}", $"the commit {hash}", "take a clone; in a shallow one, git fetch --unshallow");
    }

    /// <summary>Skips the test unless <paramref name="what"/> is there.</summary>
    public static void SkipUnless(bool isThere, string what, string remedy)
    {
        if (!isThere)
        {
            throw new NotSupportedException(SkipToken + (Quick.IsOn ? Quick.Why : $"needs {what}: {remedy}"));
        }
    }

    private static void Probe(string command, string what, string remedy)
    {
        Linux();
        SkipUnless(Succeeds(command), what, remedy);
    }

    private static bool Succeeds(string command) => !Quick.IsOn && Probes.GetOrAdd(command, static command =>
    {
        var start = new ProcessStartInfo("/bin/sh", ["-c", $"exec > /dev/null 2>&1; {command}"])
        {
            UseShellExecute = false,
            WorkingDirectory = WorkTree.Root,
        };
        try
        {
            return Process.Run(start).ExitCode == 0;
        }
        catch (Win32Exception)
        {
            return false;
        }
    });
}
