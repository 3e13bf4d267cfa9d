essaim-options: "--with bwa --with samtools --with bcftools"
