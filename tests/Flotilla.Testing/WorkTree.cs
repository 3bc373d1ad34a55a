namespace Flotilla.Testing;

/// <summary>The source tree from which the tests were built.</summary>
public static class WorkTree
{
    /// <summary>The root folder.</summary>
    public static string Root { get; } = Find();

    /// <summary>The assembly of the program that tests start, built in the same configuration as they are.</summary>
    public static string Program => Path.GetFullPath((string)AppContext.GetData("Flotilla.Program")!);

    private static string Find()
    {
        var folder = AppContext.BaseDirectory;
        while (!File.Exists(Path.Combine(folder, "Flotilla.slnx")))
        {
            folder = Path.GetDirectoryName(folder)
                ?? throw new InvalidOperationException("Flotilla.slnx is in no folder above the tests: run them from a work tree.");
        }

        return folder;
    }
}
