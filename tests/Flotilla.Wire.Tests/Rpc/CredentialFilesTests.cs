using System.Diagnostics;
using System.Runtime.Versioning;
using Flotilla.Contracts.Security;
using Flotilla.Testing;

namespace Flotilla.Wire.Tests.Rpc;

/// <summary>Which files a process takes as its certificates, and what it does while it can't use them.</summary>
[UnsupportedOSPlatform("windows")]
public sealed class CredentialFilesTests : IDisposable
{
    private const UnixFileMode Owner = UnixFileMode.UserRead;
    private const UnixFileMode Group = UnixFileMode.GroupRead;

    private readonly TestCertificates _certificates = new();
    private readonly List<string> _complaints = [];

    public void Dispose() => _certificates.Dispose();

    [Theory]
    [InlineData(Owner, true, true)]
    [InlineData(Owner | Group, false, true)]
    [InlineData(Owner | Group | UnixFileMode.GroupWrite, false, false)]
    [InlineData(Owner | Group | UnixFileMode.OtherRead, false, false)]
    public void A_private_key_is_for_its_owner_and_one_of_root_also_for_a_group(UnixFileMode mode, bool isTaken, bool isTakenOfRoot)
    {
        Needs.Linux();
        var folder = _certificates.Node("node:n1");
        var key = Path.Combine(folder, "node.key");
        File.SetUnixFileMode(key, mode);
        if (Environment.IsPrivilegedProcess)
        {
            Assert.Equal(isTakenOfRoot, IsTaken());
            Run("chown", "65534:65534", key);
        }

        Assert.Equal(isTaken, IsTaken());

        bool IsTaken()
        {
            try
            {
                return Credentials.FromFolder(folder, alsoPlain: false).Expires is not null;
            }
            catch (CredentialsException refused)
            {
                Assert.Contains($"chmod 600 {key}", refused.Message, StringComparison.Ordinal);
                Assert.Contains("defaultMode: 0400", refused.Message, StringComparison.Ordinal);
                return false;
            }
        }
    }

    [Fact]
    public void A_folder_that_is_replaced_behind_a_link_counts_as_Kubernetes_does_it()
    {
        var (old, renewed) = Renewed();
        var mount = Directory.CreateDirectory(Path.Combine(old, "mount")).FullName;
        File.CreateSymbolicLink(Path.Combine(mount, "..data"), old);
        foreach (var name in new[] { "ca.crt", "node.crt", "node.key" })
        {
            File.CreateSymbolicLink(Path.Combine(mount, name), Path.Combine("..data", name));

            // Times and lengths say nothing about the content.
            File.SetLastWriteTimeUtc(Path.Combine(old, name), DateTime.UnixEpoch);
            File.SetLastWriteTimeUtc(Path.Combine(renewed, name), DateTime.UnixEpoch);
        }

        var credentials = Read(mount);
        var first = credentials.Set;
        File.CreateSymbolicLink(Path.Combine(mount, "..data_tmp"), renewed);
        Run("mv", "-T", Path.Combine(mount, "..data_tmp"), Path.Combine(mount, "..data"));
        Assert.NotSame(first, credentials.Set);
        Assert.Empty(_complaints);
    }

    [Fact]
    public void A_new_certificate_counts_once_its_key_is_there()
    {
        var (folder, renewed) = Renewed();
        var credentials = Read(folder);
        var first = credentials.Set;
        Replace("node.crt");
        Assert.Same(first, credentials.Set);
        Assert.Same(first, credentials.Set);
        Assert.Contains("node.key can't be used: it is not the private key", credentials.Problem, StringComparison.Ordinal);
        Assert.Equal(credentials.Problem, Assert.Single(_complaints));
        Replace("node.key");
        Assert.NotSame(first, credentials.Set);
        Assert.Null(credentials.Problem);

        void Replace(string name) => File.Copy(Path.Combine(renewed, name), Path.Combine(folder, name), overwrite: true);
    }

    [Fact]
    public void A_key_that_was_refused_counts_once_its_permissions_are_right()
    {
        Needs.Linux();
        var folder = _certificates.Node("node:n1");
        var key = Path.Combine(folder, "node.key");
        var credentials = Read(folder);
        _certificates.Node("node:n1");
        var before = credentials.Set;
        _certificates.Node("node:n1");
        File.SetUnixFileMode(key, Owner | UnixFileMode.OtherRead);
        Assert.Same(before, credentials.Set);
        Assert.Contains("Other users", credentials.Problem, StringComparison.Ordinal);
        File.SetUnixFileMode(key, Owner);
        Assert.NotSame(before, credentials.Set);
        Assert.Null(credentials.Problem);
    }

    [Fact]
    public void While_a_file_is_missing_or_unreadable_the_earlier_ones_stay_in_use()
    {
        var folder = _certificates.Node("node:n1");
        var file = Path.Combine(folder, "ca.crt");
        var credentials = Read(folder);
        var before = credentials.Set;
        File.Move(file, file + ".old");
        Assert.Same(before, credentials.Set);
        Assert.Contains("ca.crt can't be used: Could not find file", credentials.Problem, StringComparison.Ordinal);

        // Nobody can read a folder as a file, not even root.
        Directory.CreateDirectory(file);
        Assert.Same(before, credentials.Set);
        Assert.Contains("ca.crt can't be used: let the user of this process read it", credentials.Problem, StringComparison.Ordinal);
        Directory.Delete(file);
        File.Move(file + ".old", file);
        Assert.Same(before, credentials.Set);
        Assert.Null(credentials.Problem);
        Assert.Equal(2, _complaints.Count);
    }

    [Fact]
    public void The_certificate_of_another_machine_or_CA_replaces_none_that_works()
    {
        using var others = new TestCertificates();
        var folder = _certificates.Node("node:n1");
        var credentials = Read(folder);
        var before = credentials.Set;
        Copy(_certificates.Node("node:n2"), "node.crt", "node.key");
        Assert.Same(before, credentials.Set);
        Assert.Contains("node.crt can't be used: it names node:n2, and this is node:n1", credentials.Problem, StringComparison.Ordinal);

        Copy(others.Node("node:n1"), "node.crt", "node.key");
        Assert.Same(before, credentials.Set);
        Assert.Contains("it is not from the CA that is trusted here", credentials.Problem, StringComparison.Ordinal);

        Copy(others.Node("node:n1"), "ca.crt", "node.crt", "node.key");
        Assert.NotSame(before, credentials.Set);
        Assert.Null(credentials.Problem);

        void Copy(string from, params string[] names) =>
            Array.ForEach(names, name => File.Copy(Path.Combine(from, name), Path.Combine(folder, name), overwrite: true));
    }

    private Credentials Read(string folder)
    {
        var credentials = Credentials.FromFolder(folder, alsoPlain: false);
        credentials.Complain = _complaints.Add;
        return credentials;
    }

    private static void Run(string program, params string[] arguments) => Assert.Equal(0, Process.Run(program, arguments).ExitCode);

    /// <summary>Two folders with certificates of one node.</summary>
    private (string Old, string Renewed) Renewed()
    {
        var renewed = _certificates.Node("node:n1");
        var old = Directory.CreateDirectory(renewed + "-old").FullName;
        foreach (var file in Directory.GetFiles(renewed))
        {
            File.Move(file, Path.Combine(old, Path.GetFileName(file)));
        }

        return (old, _certificates.Node("node:n1"));
    }
}
