namespace Flotilla.Contracts.Security;

/// <summary>A file and its content.</summary>
internal sealed record CertificateFile(string Path, string Text);

/// <summary>The content of a process's certificate files. Comparing two instances shows whether any content has changed.</summary>
/// <param name="Authorities">The trusted CAs; null for those of this machine.</param>
/// <param name="Certificate">This process's certificate; null for none.</param>
/// <param name="Key">Its private key; null if it is in the same file.</param>
internal sealed record CertificateFiles(CertificateFile? Authorities, CertificateFile? Certificate, CertificateFile? Key)
{
    /// <summary>Reads the files.</summary>
    /// <exception cref="CredentialsException">A file can't be read, or others can read the private key.</exception>
    public static CertificateFiles Read(string? authorities, string? certificate, string? key)
    {
        var privateKeyPath = key ?? certificate;
        if (privateKeyPath is not null && SecretFile.Refusal(privateKeyPath, "private key") is { } refusal)
        {
            throw new CredentialsException(refusal);
        }

        return new CertificateFiles(Read(authorities), Read(certificate), Read(key));
    }

    private static CertificateFile? Read(string? path)
    {
        try
        {
            return path is null ? null : new CertificateFile(path, File.ReadAllText(path));
        }
        catch (UnauthorizedAccessException e)
        {
            throw new CredentialsException(
                $"{path} can't be used: let the user of this process read it and enter its folder (chown, chmod)", e);
        }
        catch (IOException e)
        {
            throw new CredentialsException($"{path} can't be used: {e.Message}", e);
        }
    }
}
